#!/bin/sh
# components.sh BIN DEBIAN VERSION OUTPUT: writes GitHub's release files, and a package repository with one update.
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

mkdir -p "$output/debian/package/DEBIAN"
cd "$output/debian"
printf 'Package: iputils-ping\nVersion: 99:1\nArchitecture: all\nMaintainer: none\nDescription: an update\n' |
	tee package/DEBIAN/control > Packages
dpkg-deb --build package update.deb
printf 'Filename: ./update.deb\nSize: %s\nSHA256: %s\n' "$(wc -c < update.deb)" \
	"$(sha256sum update.deb | cut -d ' ' -f 1)" >> Packages
