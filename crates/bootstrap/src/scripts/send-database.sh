#!/bin/sh
# Sends etcd's database to a restore's Pod: send-database TRANSFER_SCRIPT SERVER_IP SERVER_PORT
# It runs as cloud-init's bootcmd, so the kubelet has not started etcd yet.
set -eu

disk=/usr/local/lib/guestcluster/etcd-disk
[ ! -e "$disk" ] || /bin/sh "$disk"
/bin/sh -c "$1" transfer PUT /var/lib/etcd/member/snap/db "$2" "$3"
