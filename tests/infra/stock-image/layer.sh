#!/bin/sh
# layer.sh NODE_LAYER LAYER: strips a node image's layer to what a machine in namespaces needs.
set -eu
umask 022
node=$1 layer=$2
mkdir -p "$layer/usr/local/sbin" "$layer/usr/sbin" "$layer/usr/lib"
cp --archive "$node/etc" "$layer"
cd "$layer"
rm -r etc/containerd etc/crictl.yaml etc/sysctl.d etc/systemd/system/containerd.service \
	etc/systemd/system/kubelet.service* etc/systemd/system/multi-user.target.wants etc/systemd/system/apt-daily*
# Whiteouts hide Debian's runtime and plugins.
mknod usr/sbin/runc c 0 0
mknod usr/lib/cni c 0 0

# The node image's workarounds, in places that a bake leaves alone.
sed 's|/usr/libexec/|/usr/bin/|' "$node/usr/bin/kubeadm" > usr/local/sbin/kubeadm
chmod +x usr/local/sbin/kubeadm
mkdir -p etc/containerd/conf.d etc/ssh
grep -v 'imports\|BinaryName' "$node/etc/containerd/config.toml" > etc/containerd/conf.d/namespaces.toml
# For the tests' checks of etcd.
install -D "$node/usr/local/bin/etcdctl" usr/local/bin/etcdctl
# This root has no sshd, which would generate one at the builder's boot.
: > etc/ssh/ssh_host_ed25519_key
