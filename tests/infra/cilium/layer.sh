#!/bin/sh
# layer.sh DIR DEBIAN BIN SOURCE: writes DIR/layer.tar, the layer of Cilium's images, from the node's Debian root.
# BIN has the built programs, and SOURCE is Cilium's Go module. Runs in its own mount namespace.
set -eu
umask 022
dir=$1 debian=$2 bin=$3 source=$4
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 TMPDIR=/tmp

cp --archive --reflink=auto "$debian" "$dir/root"
cd "$dir/root"
cp /etc/hosts /etc/resolv.conf etc/
chroot . apt-get -q update
chroot . apt-get -q -y --no-install-recommends install clang-19 ipset
chroot . apt-get clean
ln -s clang-19 usr/bin/clang
rm -rf var/lib/apt/lists/* etc/hosts etc/resolv.conf usr/lib/cni usr/lib/python3* usr/lib/gcc usr/include

mkdir -p opt/cni/bin var/lib/cilium
install "$bin"/* usr/bin
mv usr/bin/cilium-cni opt/cni/bin
install "$source/images/cilium/init-container.sh" "$source"/plugins/cilium-cni/*.sh .
cp --recursive --no-preserve=mode "$source/bpf" var/lib/cilium
tar --create --file ../layer.tar --numeric-owner --exclude './dev/*' .
