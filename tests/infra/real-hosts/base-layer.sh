#!/bin/sh
# base-layer.sh ROOT LAYER: writes the lower layer of KubeVirt's images, Debian 13 with libvirt and QEMU.
# ROOT is a scratch directory. Runs in its own mount namespace.
set -eu
umask 022
root=$1 layer=$2
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 TMPDIR=/tmp

debootstrap --variant=minbase trixie "$root"
cd "$root"
mount -t proc proc proc
cp /etc/hosts /etc/resolv.conf etc/
echo force-unsafe-io > etc/dpkg/dpkg.cfg.d/image
printf '#!/bin/sh\nexit 101\n' > usr/sbin/policy-rc.d
chmod +x usr/sbin/policy-rc.d
# KubeVirt runs QEMU as 107. Take that ID before a package does.
echo 'qemu:x:107:107::/home/qemu:/bin/bash' >> etc/passwd
echo 'qemu:x:107:' >> etc/group

chroot . apt-get -q update
chroot . apt-get -q -y --no-install-recommends install \
	libvirt-daemon libvirt-daemon-driver-qemu libvirt-daemon-log libvirt-clients \
	qemu-system-x86 qemu-utils ovmf xorriso nftables iproute2 procps netcat-openbsd
chroot . apt-get clean
umount proc
rm -rf var/lib/apt/lists/* etc/hosts etc/resolv.conf etc/hostname usr/share/doc usr/share/man usr/share/locale

# virt-handler follows this link through /proc/PID/root, so it must be relative.
ln -sfn ../run var/run
ln -s OVMF_CODE_4M.fd usr/share/OVMF/OVMF_CODE.fd
ln -s OVMF_VARS_4M.fd usr/share/OVMF/OVMF_VARS.fd
tar --create --file "$layer" --numeric-owner --exclude './dev/*' .
