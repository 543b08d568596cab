#!/bin/sh
# Gives a clone its own iSCSI and NVMe names. Their packages generate them only when they are installed.
set -eu
id=$(cat /proc/sys/kernel/random/uuid)

# provide FILE CONTENT
provide() {
    [ ! -d "${1%/*}" ] || [ -s "$1" ] || echo "$2" >"$1"
}

provide /etc/iscsi/initiatorname.iscsi "InitiatorName=iqn.1993-08.org.debian:01:$id"
provide /etc/nvme/hostnqn "nqn.2014-08.org.nvmexpress:uuid:$id"
provide /etc/nvme/hostid "$id"
