#!/bin/sh
# Lets only root read the kubelet's configuration and etcd's data.
for path in $(systemctl show --value --property FragmentPath,DropInPaths kubelet.service) \
    /var/lib/kubelet/config.yaml /var/lib/etcd; do
    [ ! -e "$path" ] || chmod go= "$path"
done
