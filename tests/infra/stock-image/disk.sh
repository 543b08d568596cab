#!/bin/sh
# disk.sh OUTPUT: writes disk.qcow2, with the partitions, boot loader and main packages of Debian 13's cloud disk, and
# the repository `packages` with what a bake adds. Runs in its own mount namespace, and needs a loop device.
set -eu
umask 022
cd "$1"
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 TMPDIR=/tmp

truncate --size 3G disk.raw
sfdisk --quiet disk.raw <<TABLE
label: gpt
disk.raw14: start=1MiB, size=3MiB, type="BIOS boot"
disk.raw1: start=128MiB, type=linux
TABLE
loop=$(losetup --find --show --partscan disk.raw)
# A device that is in use is detached when its last mount ends, even if this script is killed.
exec 9< "$loop"
losetup --detach "$loop"
# The kernel may not read GPT itself.
partx --update "$loop"
mkfs.ext4 -q "${loop}p1"
mkdir root packages
mount "${loop}p1" root

debootstrap --variant=minbase trixie root
mount -t proc proc root/proc
mount --bind -o ro /sys root/sys
cp --archive "$loop" "$loop"p* root/dev
cp /etc/hosts /etc/resolv.conf root/etc
printf '#!/bin/sh\nexit 101\n' > root/usr/sbin/policy-rc.d
chmod +x root/usr/sbin/policy-rc.d
partition=$(blkid -p -o value -s PART_ENTRY_UUID "${loop}p1")
# Without this link, GRUB would name the loop device as the root.
mkdir -p root/dev/disk/by-partuuid
ln -s "${loop}p1" "root/dev/disk/by-partuuid/$partition"
echo "PARTUUID=$partition / ext4 rw,discard,x-systemd.growfs 0 1" > root/etc/fstab

apt() {
	chroot root apt-get -q -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "$@"
}
apt update
# grub-cloud-amd64 brings the stock /etc/default/grub.
apt install linux-image-cloud-amd64 zstd udev grub-cloud-amd64 systemd-sysv dbus apparmor unattended-upgrades \
	cloud-init cloud-guest-utils netplan.io systemd-resolved systemd-timesyncd openssh-server sudo \
	ca-certificates curl e2fsprogs ethtool iproute2 iptables iputils-ping socat
apt clean
mkdir -p root/etc/default/grub.d
printf 'GRUB_DISABLE_LINUX_UUID=true\nGRUB_DISABLE_LINUX_PARTUUID=false\n' > root/etc/default/grub.d/10_cloud.cfg
chroot root grub-install --target=i386-pc "$loop"
chroot root update-grub
grep gfxterm root/boot/grub/grub.cfg

cp --remove-destination /etc/resolv.conf root/etc
apt install --download-only conntrack keepalived nftables nfs-common
sh "${0%/*}/repository.sh" root/var/cache/apt/archives packages

rm -rf root/usr/sbin/policy-rc.d root/var/lib/apt/lists/* root/etc/ssh/ssh_host_* root/var/lib/dbus/machine-id \
	root/etc/.resolv.conf.* root/etc/hostname root/run/* root/dev/loop* root/dev/disk
: > root/etc/machine-id
echo '127.0.0.1 localhost' > root/etc/hosts
ln -sf ../run/systemd/resolve/stub-resolv.conf root/etc/resolv.conf
umount --recursive root
qemu-img convert -f raw -O qcow2 "$loop" disk.qcow2
rm -r disk.raw root
