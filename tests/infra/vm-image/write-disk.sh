#!/bin/sh
# write-disk.sh OS BIN SCRATCH QCOW2 BYTES PAUSE: adds Kubernetes to the OS root and writes a disk for BIOS and EFI.
# SCRATCH/containerd is the container store, and PAUSE the sandbox image. Needs no loop device.
set -eu
umask 022
os=$1 bin=$2 scratch=$3 qcow2=$4 bytes=$5 pause=$6
here=$(dirname "$0")
bake=$here/../../../crates/bootstrap/src/bake
root=$scratch/root raw=$scratch/disk.raw
# Partition offsets in MiB. The root partition is last so that it can grow.
esp_start=1 root_start=32

# Hard links into the cache: the steps below must replace files, never write into them.
cp --archive --link "$os" "$root"
cp --recursive --remove-destination --no-preserve=mode "$here/root/." "$root"
for file in hosts crictl.yaml; do
	install -D -m 644 "$here/../node-image/root/etc/$file" "$root/etc/$file"
done
install -D -m 644 "$bake/containerd.toml" "$root/etc/containerd/config.toml"
install -D -m 644 -t "$root/etc/systemd/system" "$bake/containerd.service"
install -D -m 644 -t "$root/etc/systemd/system/kubelet.service.d" "$bake/10-kubeadm.conf"
install -t "$root/usr/bin" "$bin/kubelet" "$bin/kubeadm" "$bin/kubectl"
install -t "$root/usr/local/bin" "$bin/containerd" "$bin/containerd-shim-runc-v2" "$bin/ctr" "$bin/crictl" "$bin/etcdctl"
mkdir -p "$root/opt/cni/bin" "$root/etc/containerd/conf.d"
ln "$root"/usr/lib/cni/* "$root/opt/cni/bin"
mv "$scratch/containerd" "$root/var/lib/containerd"
sed -i "s|@PAUSE@|$pause|" "$root/etc/containerd/config.toml"
chroot "$root" systemctl enable containerd kubelet

truncate --size "$bytes" "$raw"
sfdisk --quiet --no-reread --no-tell-kernel "$raw" <<TABLE
label: dos
start=${esp_start}MiB, size=$((root_start - esp_start))MiB, type=ef
start=${root_start}MiB, type=83, bootable
TABLE
mke2fs -q -F -t ext4 -L root -d "$root" -E "offset=$((root_start << 20)),nodiscard" "$raw" "$(((bytes >> 20) - root_start))M"

# grub_image PLATFORM [MODULE]: a GRUB that reads its configuration from partition 2 of the boot disk.
grub_image() {
	chroot "$root" grub-mkimage --prefix '(,msdos2)/boot/grub' --format "$@" part_msdos ext2 normal linux
}

# BIOS: the boot sector loads the core image from the gap before the first partition.
grub_image i386-pc biosdisk > "$scratch/core.img"
dd if="$root/usr/lib/grub/i386-pc/boot.img" of="$raw" bs=440 count=1 conv=notrunc status=none
dd if="$scratch/core.img" of="$raw" bs=512 seek=1 conv=notrunc status=none

# EFI: the fallback path needs no boot entry, and KubeVirt does not keep NVRAM by default.
mkdir -p "$scratch/EFI/BOOT"
grub_image x86_64-efi > "$scratch/EFI/BOOT/BOOTX64.EFI"
mformat -i "$raw@@${esp_start}M" -t $((root_start - esp_start)) -h 64 -s 32 ::
mcopy -i "$raw@@${esp_start}M" -s "$scratch/EFI" ::

rm -rf "$root"
qemu-img convert -f raw -O qcow2 "$raw" "$qcow2"
