#!/bin/sh
# Sees to it that packets reach kube-network-policies exactly while its Pod exists: rules QUEUE
#
# On a kernel without nft_queue the engine runs and enforces nothing. When it is stopped, it leaves
# rules behind that would cut off every Pod that a policy selects.
queue=$1
table='inet kube-network-policies'
ready=/dev/shm/enforcing

rule() {
    iptables -w -t mangle "$1" FORWARD "$2" cni0 -m conntrack ! --ctstate ESTABLISHED,RELATED \
        -j NFQUEUE --queue-num "$queue"
}

remove_fallback() {
    rule -D -i
    rule -D -o
} 2>/dev/null

enforce() {
    # The engine opens the queue after its first attempt to create the table.
    grep -q "^ *$queue " /proc/net/netfilter/nfnetlink_queue 2>/dev/null || return 1
    if nft list tables | grep -q "$table"; then
        remove_fallback
        return 0
    fi
    for direction in -i -o; do
        rule -C "$direction" 2>/dev/null || rule -A "$direction" || return 1
    done
}

stop() {
    remove_fallback
    # Twice, because the engine may still be running.
    nft "delete table $table" 2>/dev/null
    sleep 2
    nft "delete table $table" 2>/dev/null
    exit 0
}

trap stop TERM INT
while :; do
    if enforce; then
        : >"$ready"
        sleep 10 &
    else
        rm -f "$ready"
        sleep 1 &
    fi
    wait $!
done
