#!/bin/sh
# Issues this machine's certificates so that peers with only the other CA accept them: cross-sign init|join
set -eu

config=/run/kubeadm/kubeadm.yaml
if [ "$1" = init ]; then
    kubeadm init phase certs all --config "$config"
else
    kubeadm join phase control-plane-prepare certs --config "$config"
fi

# kubeadm keeps the certificates that it finds.
cd /etc/kubernetes/pki
tee -a apiserver.crt apiserver-kubelet-client.crt <cross-signed.crt >/dev/null
tee -a etcd/server.crt etcd/healthcheck-client.crt <etcd/cross-signed.crt >/dev/null
