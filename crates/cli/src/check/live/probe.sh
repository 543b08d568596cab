#!/bin/sh
# Runs in the VMs of `check --live`, and reports KEY=VALUE on the console. What cannot be measured is left out.
# shellcheck disable=SC2154 # The user-data sets the environment.
set -fu

report() {
    # The semicolon shows that no other writer has cut the line.
    printf '\nguestcluster-check: %s=%s;\n' "$1" "$2" >>/dev/console
}

answers() {
    curl --fail --silent --noproxy '*' --max-time 3 --output /dev/null "http://$1/"
}

# reach KEY HOST
reach() {
    report step "calling $2"
    for _ in 1 2 3 4; do
        answers "$2:8080" && report "$1" yes && return 0
        sleep 1
    done
    report "$1" no
    return 1
}

# Every image with cloud-init has Python. Its HTTP server would wait for DNS.
serve() {
    systemd-run --quiet python3 -c "
import socket
listener = socket.create_server(('', $1))
while True:
    with listener.accept()[0] as peer:
        try:
            peer.settimeout(3)
            peer.recv(4096)
            peer.sendall(b'HTTP/1.0 204 No Content\r\n\r\n')
        except OSError:
            pass"
    for _ in $(seq 60); do
        answers "127.0.0.1:$1" && return
        sleep 1
    done
}

# Like etcd's log: small writes, each synced, into a file that has its size already.
measure_fsync() {
    report step 'measuring its disk'
    report fsync "$(python3 -c "
import os, time
log = os.open('/var/tmp/log', os.O_WRONLY | os.O_CREAT)
os.posix_fallocate(log, 0, 4 << 20)
os.sync()
times = []
while len(times) < 1000 and sum(times) < 10:
    os.write(log, os.urandom(2300))
    start = time.monotonic()
    os.fdatasync(log)
    times.append(time.monotonic() - start)
print(1000 * sorted(times)[len(times) * 99 // 100])")"
}

# A site may give VMs a resolver that knows only names outside the cluster.
resolve() {
    report step 'resolving names'
    # As in a builder: Debian 13 ignores DHCP's search domains, and so sends no query for a name in .local.
    resolvectl domain "$device" '~local' '~.' 2>/dev/null
    for name in kubernetes.default.svc.cluster.local $(echo "$sources" | tr ' ' '\n' | cut -d / -f 3 | cut -d : -f 1); do
        case $name in *[a-z]*) timeout 5 getent ahostsv4 "$name" >/dev/null && report dns yes && return ;; esac
    done
    report dns no
}

# request URL OPTION...
request() {
    report step "calling $1"
    : >/run/body
    answer=$(curl --silent --max-time 15 --cacert /run/all.crt --proxy "$proxy" --noproxy "$direct" \
        --output /run/body --write-out '%{http_code} %{errormsg}' "$@")
}

download() {
    [ -n "$sources" ] || return
    cat /etc/ssl/certs/ca-certificates.crt /run/site.crt >/run/all.crt
    # A mirror need not have a page at its root, so most statuses show that it is reachable.
    for url in $sources; do
        request "$url/" --head
        case $answer in 000* | 407* | 50[234]* | '') checksums='' && report "$url" "${answer#000 }" ;; *) report "$url" yes ;; esac
    done
    # GitHub redirects to another host, which a firewall must allow too.
    for url in $checksums; do
        request "$url" --location --max-filesize 1M
        case $answer in 200*) grep -Eq '^[0-9a-f]{64}' /run/body && answer=yes || answer='it has no checksum' ;; esac
        report "$url" "${answer#000 }"
    done
}

fits() {
    ping -n -M 'do' -c 1 -i 0.3 -w 2 -s $(($1 - 28)) "$server" >/dev/null 2>&1
}

measure_mtu() {
    report step 'measuring the path MTU'
    good=576 bad=$((mtu + 1)) size=$mtu
    fits "$good" || return
    while [ $((bad - good)) -gt 1 ]; do
        if fits "$size"; then good=$size; else bad=$size; fi
        size=$(((good + bad) / 2))
    done
    report mtu "$mtu"
    report path "$good"
}

watch_policy() {
    answers "$server:8081" || return
    report awaits-policy yes
    report step 'waiting for the NetworkPolicy to take effect'
    for _ in $(seq 20); do
        if ! answers "$server:8081" && ! answers "$server:8081"; then
            report denied yes
            reach allowed "$server"
            return
        fi
        sleep 1
    done
    report denied no
}

[ "$role" != pinned ] || exit 0
device=$(ip -o -4 route show default | sed -n 's/.* dev \([^ ]*\).*/\1/p' | head -n 1)
mtu=$(($(cat "/sys/class/net/${device:-lo}/mtu") - overhead))
[ "$overhead" = 0 ] || ip link set "$device" mtu "$mtu"
serve 8080
if [ "$role" = server ]; then
    serve 8081
    report address "$(ip -o -4 address show dev "$device" | sed -n 's/.* inet \([0-9.]*\).*/\1/p' | head -n 1)"
    measure_fsync
    resolve
    download
else
    reach cluster-ip "$server_service"
    reach hairpin "$own_service"
    if [ -n "$balancer" ]; then reach balancer "$balancer"; else report balancer none; fi
    if reach pod-ip "$server"; then
        measure_mtu
        watch_policy
        # The client is now isolated like a guest.
        resolve
        sources=$registry checksums=''
        download
    fi
    report awaits-policy no
fi
report 'done' yes
