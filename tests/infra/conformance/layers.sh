#!/bin/sh
# layers.sh DIR BIN IMAGES: writes debian.tar and busybox.tar, the layers of the e2e suite's images, into DIR.
# BIN has the built programs, and IMAGES is Kubernetes' test/images. Runs in its own mount namespace.
set -eu
umask 022
dir=$1 bin=$2 images=$3
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 TMPDIR=/tmp

debootstrap --variant=minbase bookworm "$dir/debian"
cd "$dir/debian"
cp /etc/hosts /etc/resolv.conf etc/
echo force-unsafe-io > etc/dpkg/dpkg.cfg.d/image
printf '#!/bin/sh\nexit 101\n' > usr/sbin/policy-rc.d
chmod +x usr/sbin/policy-rc.d
chroot . apt-get -q update
chroot . apt-get -q -y --no-install-recommends install \
	bind9-dnsutils busybox-static curl iproute2 netcat-openbsd nginx-light wget
chroot . apt-get clean
rm -rf var/lib/apt/lists/* etc/hosts etc/resolv.conf etc/hostname usr/share/doc usr/share/man usr/share/locale
# Upstream's images are based on Alpine, which has these applets. Existing programs stay.
chroot . /bin/busybox --install -s /usr/bin
# Debian's BusyBox crashes on `wget -T`. Like it, GNU's must not retry.
echo 'tries = 1' > etc/wgetrc
sed -i 's/^worker_processes .*/worker_processes 1;/' etc/nginx/nginx.conf

install "$bin/agnhost" "$bin/sample-apiserver" .
install -m 4755 "$bin/nnp" usr/local/bin
ln -s agnhost agnhost-2
install -m 644 "$images"/agnhost/porter/localhost.* "$images"/nautilus/html/* .
mkdir uploads
echo 'user-defined-in-image:x:1000:1000::/:/bin/sh' >> etc/passwd
printf 'user-defined-in-image:x:1000:\ngroup-defined-in-image:x:50000:user-defined-in-image\n' >> etc/group
tar --create --file ../debian.tar --numeric-owner --exclude './dev/*' .

mkdir "$dir/busybox"
cd "$dir/busybox"
mkdir -p bin etc home root usr/bin var
mkdir -m 1777 tmp
cp ../debian/bin/busybox bin/
chroot . /bin/busybox --install -s /bin
ln -s ../../bin/env usr/bin/env
grep -E '^(root|nobody):' ../debian/etc/passwd | sed s/bash/sh/ > etc/passwd
grep -E '^(root|nogroup):' ../debian/etc/group > etc/group
tar --create --file ../busybox.tar --numeric-owner .
