#!/bin/sh
# Turns a stock Debian disk into a node image. It runs after cloud-init, whose state it removes.
# shellcheck disable=SC1091,SC2154 # The user-data writes the sourced files.
set -eu
umask 022
inputs=/run/guestcluster
. "$inputs/console"
. "$inputs/settings"

# Whatever can contain the proxy's password stays in memory: a deleted file can be read from a clone.
log=$inputs/log
work=/var/tmp/guestcluster-bake
step='preparing the builder'
advice='Check nodeImages.base'

# begin STEP ADVICE
begin() {
    step=$1 advice=$2
    : >"$log"
    say "$step started"
}

contains() {
    echo "$1=$2" >>"$inputs/contents"
}

finish() {
    [ $? -ne 0 ] || return 0
    if grep -Eqi 'no space left|enough free space' "$log" || [ "$(df --output=avail -m / | tail -n 1)" -lt 16 ]; then
        advice='The disk is full: raise nodeImages.disk.size'
    fi
    cause=$(grep -m 1 '^E: ' "$log" || tail -n 1 "$log")
    # Tenants read this, and curl quotes a malformed proxy URL.
    case ${has_proxy_secret:+$cause} in *@*) cause="the error is withheld, because it may quote the proxy's password" ;; esac
    cause=$(printf %s "$cause" | tr -cd '\40-\176' | tail -c 400)
    say "bootstrap failed: $step: ${cause%.}. $advice"
}

# Debian 13 ignores DHCP's search domains, and so sends no query for a mirror or proxy in cluster.local.
resolve_local_names() {
    mkdir -p /etc/systemd/networkd.conf.d
    printf '[Network]\nUseDomains=yes\n' >/etc/systemd/networkd.conf.d/guestcluster.conf
    # That takes effect at the next boot.
    resolvectl domain "$(ip -o -4 route show default | sed -n '1s/.* dev \([^ ]*\).*/\1/p')" '~local' '~.' || true
}

use_proxy() {
    if [ -n "$has_proxy_secret" ]; then
        begin 'reading the proxy' 'Give the Secret of nodeImages.proxySecret the key url'
        mkdir "$inputs/secret"
        mount -o ro /dev/disk/by-id/virtio-proxy "$inputs/secret"
        proxy=$(sed "s/'/%27/g" "$inputs/secret/url")
    fi
    [ -n "$proxy" ] || return 0
    printf "%s='%s'\n" http_proxy "$proxy" https_proxy "$proxy" no_proxy "$direct" >"$inputs/proxy.env"
    set -a
    . "$inputs/proxy.env"
    set +a
    mkdir -p /run/systemd/system/containerd.service.d
    printf '[Service]\nEnvironmentFile=%s\n' "$inputs/proxy.env" >/run/systemd/system/containerd.service.d/proxy.conf
}

fetch() {
    curl --fail --silent --show-error --location --connect-timeout 20 --speed-limit 1024 --speed-time 60 \
        --retry 3 --output "$2" "$1"
}

# download NAME URL CHECKSUM_URL ADVICE PINNED_DIGEST. The checksum file is a bare digest, or a list with file names.
download() {
    begin "downloading $3" "$4"
    fetch "$3" checksum
    step="downloading $2"
    fetch "$2" "$1"
    expected=$(tr -d '\r' <checksum | awk -v file="${2##*/}" \
        '{ name = $2; sub(/^.*[*\/]/, "", name) } (NR == 1 && NF == 1) || name == file { print $1; exit }')
    actual=$(sha256sum "$1" | cut -d ' ' -f 1)
    if [ "$actual" != "$expected" ]; then
        advice='Repair the file on the mirror'
        echo "its SHA-256 is $actual, but the published checksum is ${expected:-missing}"
        exit 1
    fi
    if [ "$actual" != "${5:-$actual}" ]; then
        advice="If you trust this file, set its checksum in nodeImages.checksums.$1"
        echo "its SHA-256 is $actual, but the pinned checksum is $5"
        exit 1
    fi
    contains "$1" "$2 sha256:$actual"
}

install_binaries() {
    . "$inputs/downloads"
    begin 'installing the binaries' 'Repair the files on the mirror'
    chmod 755 kubeadm kubelet kubectl runc
    mv kubeadm kubelet kubectl /usr/bin
    mv runc /usr/local/sbin
    mkdir -p /opt/cni/bin
    tar --no-same-owner -xzf containerd -C /usr/local
    tar --no-same-owner -xzf crictl -C /usr/local/bin
    tar --no-same-owner -xzf cniPlugins -C /opt/cni/bin
    rm containerd crictl cniPlugins
    installed=$(kubelet --version | cut -d ' ' -f 2)
    if [ "${installed%%[-+]*}" != "$version" ]; then
        echo "the kubelet is $installed"
        exit 1
    fi
}

apt() {
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get --quiet --yes --no-install-recommends \
        -o Acquire::Retries=3 -o DPkg::Lock::Timeout=600 -o Dpkg::Options::=--force-confold "$@"
}

# add_packages APT_OPTION...
add_packages() {
    had_rpcbind=$(command -v rpcbind || true)
    if [ -n "$packages" ]; then
        begin 'installing further packages' 'Check nodeImages.packages, and that the package mirror has them'
        # shellcheck disable=SC2086 # A list of validated names.
        apt "$@" install --no-remove $packages
        contains addedPackages "$packages"
    fi
    begin 'installing the NFS client' 'Check nodeImages.base'
    # A site's mirror need not have it.
    if apt "$@" install --no-remove --download-only nfs-common; then
        apt "$@" install nfs-common
    else
        contains notInstalled nfs-common
    fi
    # It would listen on every Node. It is not masked, because an NFSv3 mount starts it for its locks.
    if [ -z "$had_rpcbind" ] && command -v rpcbind; then
        systemctl disable rpcbind.service rpcbind.socket
    fi
}

update_packages() {
    begin 'updating the packages' 'Check that the package mirror is reachable, or set nodeImages.packageSources'
    set --
    [ ! -e "$inputs/apt" ] || set -- -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$inputs/apt"
    # By default, an unreachable mirror is only a warning.
    apt "$@" update --error-on=any
    apt "$@" dist-upgrade
    apt "$@" install conntrack iptables keepalived nftables
    add_packages "$@"
    apt clean
    rm -rf /var/lib/apt/lists/*
    contains os "$(. /etc/os-release && echo "$PRETTY_NAME")"
    contains packages "sha256:$(dpkg-query --show | sha256sum | cut -d ' ' -f 1)"

    begin 'configuring the boot loader' 'Check nodeImages.base'
    ! command -v update-grub >/dev/null || update-grub
}

# The label keeps the kubelet from collecting the image.
pull() {
    begin "pulling $1" 'Check that the registry is reachable, or set nodeImages.registryMirrors'
    for _ in 1 2 3; do
        timeout 600 crictl pull "$1" || continue
        ctr --namespace k8s.io images label "$1" io.cri-containerd.pinned=pinned || true
        return 0
    done
    return 1
}

preload_images() {
    begin 'starting containerd' 'Check nodeImages.versions'
    images=$(kubeadm config images list --kubernetes-version "$version")
    # containerd would use a sandbox image of its own choice.
    sed -i "s|@PAUSE@|$(echo "$images" | grep /pause:)|" /etc/containerd/config.toml
    systemctl daemon-reload
    systemctl enable containerd.service kubelet.service
    systemctl restart containerd.service
    for image in $images; do pull "$image"; done
    # A site whose guests do not use these need not mirror them.
    missing=
    for image in $optional_images; do pull "$image" || missing="$missing $image"; done
    [ -z "$missing" ] || contains notPreloaded "${missing# }"
    systemctl stop containerd.service
}

remove_identity() {
    begin 'removing the identity' 'Check nodeImages.base'
    cd /
    cloud-init clean --logs --seed
    # Both would write again at shutdown.
    systemctl stop systemd-random-seed.service
    journalctl --relinquish-var
    rm -rf "$work" /etc/ssh/ssh_host_* /etc/netplan/50-cloud-init.yaml /var/lib/dbus/machine-id /var/log/journal/* \
        /var/lib/systemd/random-seed /var/lib/systemd/credential.secret /var/lib/containerd/*.introspection \
        /etc/iscsi/initiatorname.iscsi /etc/nvme/hostnqn /etc/nvme/hostid
    systemctl enable guestcluster-storage-identity.service
    : >/etc/machine-id
    sync
    fstrim / || true
}

exec >>"$log" 2>&1
trap finish EXIT
mkdir -p "$work"
cd "$work"
# Machines must not change by themselves. An update of systemd can cut off their Pods.
systemctl mask --now apt-daily.timer apt-daily-upgrade.timer
update-ca-certificates
resolve_local_names
use_proxy
install_binaries
update_packages
preload_images
remove_identity
while IFS= read -r line; do say "contains $line"; done <"$inputs/contents"
say 'bootstrap succeeded'
