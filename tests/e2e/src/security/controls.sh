#!/bin/bash
# Prints the numbers of the controls that this machine meets.
cd /etc/kubernetes || exit

check() { if "${@:2}" >/dev/null 2>&1; then echo "$1"; fi; }
not() { ! "$@"; }
# Root owns the files, and they have none of these permission bits.
lacks() { found=$(find "${@:2}" -maxdepth 0 -perm "/$1" -o ! -user root -o ! -group root) && [ -z "$found" ]; }
# Selects the running process whose flags `flag` searches.
process() { flags=$(tr '\0' '\n' <"/proc/$(pidof -s "$1")/cmdline") || exit; }
flag() { for pattern; do grep -qE "^--$pattern" <<<"$flags" || return; done; }
setting() { grep -qE "$1" <<<"$config"; }
admin() { kubectl --kubeconfig admin.conf "$@"; }
refuses() {
    admin run probe --image=none --dry-run=server --override-type=strategic --overrides="{\"spec\":{$1}}" 2>&1 |
        grep 'violates PodSecurity "baseline'
}
refuses_container() { refuses "\"containers\":[{\"name\":\"probe\",$1}]"; }

process kubelet
config=$(tr -d ' \n' </var/lib/kubelet/config.yaml)
mapfile -t units < <(systemctl cat kubelet.service | sed -n 's|^# /|/|p')
check '4.1.1 4.1.2' lacks 177 "${units[@]}"
check '4.1.5 4.1.6' lacks 177 kubelet.conf
check '4.1.7 4.1.8' lacks 133 pki/ca.crt
check '4.1.9 4.1.10' lacks 177 /var/lib/kubelet/config.yaml
check 4.2.1 setting anonymous:enabled:false
check 4.2.2 setting authorization:mode:Webhook
check 4.2.3 setting clientCAFile:/etc/kubernetes/pki/ca.crt
check 4.2.4 test -z "$(ss -Hltn sport 10255)"
check 4.2.5 not flag streaming-connection-idle-timeout
check 4.2.6 iptables -w -nL KUBE-KUBELET-CANARY
check 4.2.7 not flag hostname-override
check 4.2.8 not setting eventRecordQPS
check '4.2.9 4.2.11' openssl verify -CAfile pki/ca.crt /var/lib/kubelet/pki/kubelet-server-current.pem
check 4.2.10 setting rotateCertificates:true
check 4.2.12 setting 'tlsCipherSuites:(-TLS_ECDHE_[A-Z]+_WITH_AES_..._GCM_SHA...)+[a-z]'
check 4.2.13 setting 'podPidsLimit:[1-9]'
check 4.2.14 grep 'Seccomp:.2' "/proc/$(pidof -s flanneld)/status"
check 4.3.1 test -n "$(ss -Hltn src 127.0.0.1:10249)"
check 4.1.4 lacks 022 "/proc/$(pidof -s kube-proxy)/root/var/lib/kube-proxy/..data/kubeconfig.conf"
[ -e admin.conf ] || exit 0

check '1.1.1 1.1.2 1.1.3 1.1.4 1.1.5 1.1.6 1.1.7 1.1.8' lacks 177 manifests/*.yaml
check '1.1.9 1.1.10' lacks 177 /etc/cni/net.d/*
check 1.1.11 lacks 077 /var/lib/etcd
check '1.1.13 1.1.14 1.1.15 1.1.16 1.1.17 1.1.18' lacks 177 ./*admin.conf scheduler.conf controller-manager.conf
check 1.1.19 lacks 022 pki pki/* pki/etcd/*
check 1.1.20 lacks 133 pki/*.crt pki/etcd/*.crt
check 1.1.21 lacks 177 pki/*.key pki/etcd/*.key

process kube-apiserver
check 1.2.2 not flag token-auth-file
check '1.2.3 1.2.10 1.2.14' flag 'enable-admission-plugins=NodeRestriction,DenyServiceExternalIPs$'
check '1.2.4 1.2.5' flag kubelet-client-certificate kubelet-client-key kubelet-certificate-authority
check '1.2.6 1.2.7 1.2.8' flag 'authorization-mode=Node,RBAC$'
check '1.2.12 1.2.13' not flag disable-admission-plugins
check 1.2.15 flag profiling=false
check '1.2.16 1.2.17 1.2.18 1.2.19' flag audit-log-{path,maxage=30,maxbackup=10,maxsize=100}
check '1.2.20 1.2.21' not flag '(request-timeout|service-account-lookup)'
check '1.2.22 1.2.23 1.2.26' flag service-account-key-file etcd-{cert,key,ca}file
check '1.2.24 1.2.25' flag tls-cert-file tls-private-key-file client-ca-file
admin create secret generic encrypted >/dev/null
check '1.2.27 1.2.28' grep -r k8s:enc:secretbox: /var/lib/etcd/member/wal
check 1.2.29 flag 'tls-cipher-suites=(TLS_ECDHE_[A-Z]+_WITH_AES_..._GCM_SHA...,?)+$'
check 1.2.30 flag service-account-extend-token-expiration=false
check '3.2.1 3.2.2' grep '"resource":"secrets"' /var/log/kubernetes/audit/audit.log

process kube-controller-manager
check '1.3.1 1.3.2' flag terminated-pod-gc-threshold profiling=false
check '1.3.3 1.3.4 1.3.5' flag use-service-account-credentials=true service-account-private-key-file root-ca-file
check 1.3.6 not flag feature-gates
check 1.3.7 flag bind-address=127.0.0.1
process kube-scheduler
check '1.4.1 1.4.2' flag profiling=false bind-address=127.0.0.1
process etcd
check '2.1 2.2 2.4 2.5' flag {,peer-}{cert-file,key-file,client-cert-auth=true}
check '2.3 2.6' not flag '(peer-)?auto-tls'
check 2.7 not openssl verify -CAfile pki/ca.crt pki/etcd/server.crt

check '5.2.1 5.2.2' refuses_container '"securityContext":{"privileged":true}'
check 5.2.3 refuses '"hostPID":true'
check 5.2.4 refuses '"hostIPC":true'
check '5.2.5 5.2.10' refuses '"hostNetwork":true'
check 5.2.11 refuses '"volumes":[{"name":"host","hostPath":{"path":"/tmp"}}]'
check 5.2.12 refuses_container '"ports":[{"containerPort":80,"hostPort":80}]'
check 5.6.2 refuses '"securityContext":{"seccompProfile":{"type":"Unconfined"}}'
