#!/bin/sh
# install-os.sh DEBIAN ROOT: copies the Debian root to ROOT and installs the packages that only a VM needs.
# Runs in its own mount namespace.
set -eu
umask 022
debian=$1 root=$2
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 TMPDIR=/tmp

cp --archive --reflink=auto "$debian" "$root"
cd "$root"
mount -t proc proc proc
cp /etc/hosts /etc/resolv.conf etc/
printf '#!/bin/sh\nexit 101\n' > usr/sbin/policy-rc.d
chmod +x usr/sbin/policy-rc.d
# The initramfs includes fsck only for file systems that it knows of.
echo 'LABEL=root / ext4 defaults 0 1' > etc/fstab
mkdir -p etc/initramfs-tools/conf.d
printf 'FSTYPE=ext4\nRESUME=none\n' > etc/initramfs-tools/conf.d/node-image

chroot . apt-get -q update
chroot . apt-get -q -y --no-install-recommends install \
	linux-image-cloud-amd64 zstd udev grub-pc-bin grub-efi-amd64-bin \
	netplan.io systemd-resolved systemd-timesyncd \
	cloud-guest-utils e2fsprogs fdisk openssh-server sudo qemu-guest-agent nfs-common
chroot . apt-get clean
chroot . systemctl enable systemd-networkd systemd-resolved
chroot . systemctl mask apt-daily.timer apt-daily-upgrade.timer
# It would listen on every Node. An NFSv3 mount starts it for its locks.
chroot . systemctl disable rpcbind.service rpcbind.socket

# Remove build settings, and the identity that each machine generates at first boot.
rm -rf usr/sbin/policy-rc.d etc/hosts var/lib/apt/lists/* etc/ssh/ssh_host_* var/lib/dbus/machine-id \
	etc/.resolv.conf.* run/*
sed -i /force-unsafe-io/d etc/dpkg/dpkg.cfg.d/node-image
: > etc/machine-id
ln -sf ../run/systemd/resolve/stub-resolv.conf etc/resolv.conf
