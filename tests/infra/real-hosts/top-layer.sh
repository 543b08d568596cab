#!/bin/sh
# top-layer.sh BUILD ROOT LAYER FILES...: writes the upper layer of KubeVirt's images.
# BUILD holds the binaries and KubeVirt's configuration, ROOT is a scratch directory, and FILES are trees to add.
set -eu
umask 022
build=$1 root=$2 layer=$3
shift 3

mkdir -p "$root/etc/libvirt" "$root/usr/bin"
install -t "$root/usr/bin" "$build"/bin/* "$build/node-labeller.sh"
install -m 644 -t "$root/etc/libvirt" "$build/qemu.conf" "$build/virtqemud.conf"
: > "$root/etc/libvirt/virtlogd.conf"
for files; do
	(cd "$files" && find . -type f -exec install -D {} "$root/{}" \;)
done
# The launcher's DHCP server listens on port 67 without being root.
setcap cap_net_bind_service=+ep "$root/usr/bin/virt-launcher-monitor"
tar --create --file "$layer" --numeric-owner --xattrs --xattrs-include=security.capability --directory "$root" .
