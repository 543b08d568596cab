#!/bin/sh
# components.sh BIN DEBIAN VERSION OUTPUT: writes GitHub's release files, and two package repositories.
set -eu
umask 022
bin=$1 debian=$2 version=$3 output=$4

release() {
	mkdir -p "$output/$1/releases/download/$version"
	cd "$output/$1/releases/download/$version"
}

release containerd/containerd
file=containerd-${version#v}-linux-amd64.tar.gz
tar -I 'gzip -1' -cf "$file" -C "$bin/.." bin/containerd bin/containerd-shim-runc-v2 bin/ctr
sha256sum "$file" > "$file.sha256sum"

release opencontainers/runc
cp "$debian/usr/sbin/runc" runc.amd64
: > runc.386
# Upstream's is a signed list of all files.
{ printf -- '-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n' && sha256sum runc.386 runc.amd64; } > runc.sha256sum

release kubernetes-sigs/cri-tools
file=crictl-$version-linux-amd64.tar.gz
tar -I 'gzip -1' -cf "$file" -C "$bin" crictl
sha256sum "$file" | cut -d ' ' -f 1 > "$file.sha256"

release containernetworking/plugins
file=cni-plugins-linux-amd64-$version.tgz
tar -I 'gzip -1' -cf "$file" -C "$debian/usr/lib/cni" .
sha256sum "$file" > "$file.sha256"

# package NAME VERSION: packs the directory NAME.
package() {
	mkdir -p "$1/DEBIAN"
	printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: none\nDescription: a test\n' "$1" "$2" > "$1/DEBIAN/control"
	dpkg-deb --build "$1"
}

# `debian` has an update, and a package with the identities that open-iscsi and nvme-cli generate. The real
# open-iscsi needs udev, which a machine in namespaces cannot run.
mkdir -p "$output/build" "$output/debian" "$output/packages"
cd "$output/build"
mkdir -p storage-names/etc/iscsi storage-names/etc/nvme
for file in iscsi/initiatorname.iscsi nvme/hostnqn nvme/hostid; do
	echo builder > "storage-names/etc/$file"
done
package storage-names 1
package iputils-ping 99:1
sh "${0%/*}/repository.sh" . "$output/debian"

# `packages` has what a bake and the recipes add to this Debian root.
# With another Dir, apt reads none of the host's lists or hooks.
mkdir -p etc var/lib/apt/lists/partial var/cache/apt/archives/partial
cp --archive "$debian/etc/apt" etc
printf 'Dir "%s";\nDir::State::status "%s";\nAPT::Sandbox::User "root";\n' "$PWD" "$debian/var/lib/dpkg/status" > apt.conf
export APT_CONFIG="$PWD/apt.conf"
apt-get -q update --error-on=any
apt-get -q -y install --no-install-recommends --download-only nfs-common haproxy rsyslog rsyslog-gnutls logrotate
sh "${0%/*}/repository.sh" var/cache/apt/archives "$output/packages"
rm -r "$output/build"
