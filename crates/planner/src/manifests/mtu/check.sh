#!/bin/sh
# Measures the path MTU to each argument, which has the form MACHINE=ADDRESS. Whenever the result
# changes, prints "NODE MTU MACHINE=SIZE...". A machine that does not answer is left out.
set -u
trap 'exit 0' TERM INT

# BusyBox's built-in ip does not show route MTUs.
ip=$(which ip)

field() {
    sed -n "s/.* $1 \(lock \)\{0,1\}\([^ ]*\).*/\2/p" | head -n 1
}

# Linux sets Don't Fragment on every packet that fits the route's MTU. It fragments larger ones
# itself, so an answer to those does not count.
passes() {
    for _ in 1 2 3; do
        if ping -c 1 -W 1 -s $(($1 - 28)) "$address" >/dev/null 2>&1; then
            limit=$("$ip" -o route get "$address" | field mtu)
            [ "$1" -le "${limit:-$1}" ]
            return
        fi
    done
    return 1
}

measure() {
    address=${1#*=} good=$mtu
    if ! passes "$mtu"; then
        good=84 bad=$mtu
        passes "$good" || return
        while [ $((bad - good)) -gt 1 ]; do
            size=$(((good + bad) / 2))
            if passes "$size"; then good=$size; else bad=$size; fi
        done
        # An outage during the search is not a small MTU.
        if passes "$bad" || ! passes "$good"; then return; fi
    fi
    echo "${1%=*}=$good"
}

measure_all() {
    started=0
    for peer; do
        [ "${peer%=*}" != "$NODE" ] || continue
        measure "$peer" &
        started=$((started + 1))
        [ $((started % 16)) -ne 0 ] || wait
    done
    wait
}

last=
while :; do
    mtu=$("$ip" -o link show dev "$("$ip" -o route show default | field dev)" | field mtu)
    result="$NODE ${mtu:?no default route} $(measure_all "$@" | sort | xargs)"
    [ "$result" = "$last" ] || echo "$result"
    last=$result
    sleep 15 &
    wait $!
done
