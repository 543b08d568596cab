#!/bin/sh
# Issues this machine's certificates so that peers with only the other CA accept them: cross-sign init|join
set -eu

verb=$1
config=/run/kubeadm/kubeadm.yaml
inputs=/run/guestcluster
pki=/etc/kubernetes/pki

issue() {
    if [ "$verb" = init ]; then
        kubeadm init phase certs all --config "$config"
    else
        kubeadm join phase control-plane-prepare certs --config "$config"
    fi
}

# A CA with pathlen:0 cannot certify the machine's own, so it issues what its clients see.
if [ -d "$inputs/issuers" ]; then
    cp -a "$pki" "$inputs/own"
    cp -R "$inputs/issuers/." "$pki"
    issue
    mv "$pki" "$inputs/issued"
    mv "$inputs/own" "$pki"
    issue
    for name in apiserver apiserver-kubelet-client etcd/server; do
        cp "$inputs/issued/$name.crt" "$pki/$name.crt"
        cp "$inputs/issued/$name.key" "$pki/$name.key"
    done
else
    issue
fi

# kubeadm keeps the certificates that it finds.
cd "$pki"
tee -a apiserver.crt apiserver-kubelet-client.crt <cross-signed.crt >/dev/null
tee -a etcd/server.crt etcd/healthcheck-client.crt <etcd/cross-signed.crt >/dev/null
