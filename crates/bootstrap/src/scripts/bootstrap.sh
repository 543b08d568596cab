#!/bin/sh
# Makes this machine a node, once: bootstrap init|join
set -eu
. /usr/local/lib/guestcluster/console

verb=$1
version=SPEC_VERSION
inputs=/run/guestcluster
state=/var/lib/guestcluster
config=/run/kubeadm/kubeadm.yaml
log=/var/log/guestcluster-bootstrap.log
step='preparing the machine'
watchers=
components='etcd kube-apiserver kube-controller-manager kube-scheduler'

# kubeadm prints no keys. Anything that looks like a token, key or digest is removed anyway.
redact() {
    tr -cd '\11\12\40-\176' | cut -c 1-400 |
        sed -E -e 's/[a-z0-9]{6}\.[a-z0-9]{16}/<token>/g' -e 's/[0-9a-f]{64}/<digest>/g'
}

last_output() {
    [ -s "$log" ] || return 0
    tail -n "$1" "$log" | redact
}

tell_output() {
    last_output 20 | while IFS= read -r line; do say "| $line"; done
}

# cloud-init keeps copies of the user-data, which scrubbing its Secret does not reach.
remove_secrets() {
    cache=/var/lib/cloud/instance
    rm -rf "$config" "$inputs" "$cache/obj.pkl" "$cache/cloud-config.txt" "$cache"/user-data.txt* \
        /run/cloud-init/instance-data-sensitive.json /run/cloud-init/combined-cloud-config.json
}

# The proxy is set only here: kubeadm would pass it on to the control plane's Pods.
run_commands() (
    [ -e "$inputs/$1" ] || exit 0
    say "$1 started"
    set -a
    [ ! -e /etc/guestcluster/proxy.env ] || . /etc/guestcluster/proxy.env
    /bin/sh -e "$inputs/$1" >>"$log" 2>&1
)

minor() {
    echo "$1" | sed -n 's/^v1[.]\([0-9][0-9]*\)[.].*/\1/p'
}

# Only a warning: the Service may be down for a moment, and kubeadm retries for longer.
check_cluster_ip() {
    [ -e "$inputs/cluster-ip" ] && command -v bash >/dev/null || return 0
    read -r address <"$inputs/cluster-ip"
    for _ in 1 2 3; do
        if timeout 5 bash -c ": </dev/tcp/${address%:*}/${address#*:}" 2>/dev/null; then return 0; fi
    done
    say "warning: the VM cannot connect to ClusterIP $address. With Cilium, set socketLB.hostNamespaceOnly=true"
}

configure_mirrors() {
    [ -e "$inputs/mirrors" ] || return 0
    problem=$(/bin/sh "$inputs/mirrors" 2>>"$log") || problem="containerd could not be configured"
}

cri() {
    CONTAINER_RUNTIME_ENDPOINT=unix:///run/containerd/containerd.sock crictl "$@"
}

# The last error of a log, or else its last line. A usage text or a stack trace may follow the error.
error_line() {
    awk '/^(Error:|panic:|flag provided but|invalid .*value|F[0-9]+ )|"level":"(fatal|panic)"|"command failed"/ { error = $0 }
        NF { last = $0 } END { print (error != "" ? error : last) }'
}

# The kernel cuts the names of processes after 15 characters.
has_process() {
    case $processes in *" ${1%-manager} "*) ;; *) return 1 ;; esac
}

# kubeadm reports only that a component is not healthy. The cause is in the component's log.
exited_components() {
    # Nothing can run until kubeadm has configured the kubelet.
    [ -e /var/lib/kubelet/config.yaml ] || return 0
    # Cheaper than crictl, which takes CPU time from the starting components.
    processes=" $(cat /proc/[0-9]*/comm 2>/dev/null | tr '\n' ' ')"
    if ! has_process kubelet &&
        [ "$(systemctl show --property SubState --value kubelet.service)" = auto-restart ]; then
        echo "kubelet exited: $(journalctl --quiet --output cat --lines 20 --identifier kubelet | error_line)"
    fi
    for name in $components; do
        if [ ! -e "/etc/kubernetes/manifests/$name.yaml" ] || has_process "$name"; then continue; fi
        id=$(cri ps --quiet --state exited --name "^$name\$" 2>/dev/null | head -n 1)
        [ -n "$id" ] || continue
        [ -z "$(cri ps --quiet --state running --name "^$name\$" 2>/dev/null)" ] || continue
        echo "$name exited: $(cri logs --tail 500 "$id" 2>&1 | error_line)"
    done
}

# Reports the first exited component while kubeadm waits for it, which takes minutes. Ignores
# changing timestamps, and stops before it fills the lines of the console that the operator keeps.
watch_components() {
    # cloud-init waits for everything that holds its output open.
    exec >/dev/null 2>&1
    reported=
    count=0
    while [ "$count" -lt 10 ] && sleep 10 && kill -0 $$; do
        cause=$(exited_components | head -n 1 | redact)
        key=$(printf %s "$cause" | tr -d 0-9)
        case $key in '' | "$reported") continue ;; esac
        say "warning: $cause"
        reported=$key
        count=$((count + 1))
    done
}

# The kubelet of a joining control-plane machine calls its own API server, which starts late, and backs
# off for up to 30 s. After a restart it calls at once. `kubeadm init` does that itself.
restart_kubelet() {
    systemctl restart --no-block kubelet.service
    : >"$inputs/kubelet-restarted"
}

restart_kubelet_when_served() {
    exec >/dev/null 2>&1
    /bin/sh "$inputs/wait-for-api" 127.0.0.1 6443 /readyz ok $$ 0.5 && restart_kubelet
}

stop_watchers() {
    for watcher in $watchers; do kill "$watcher" 2>/dev/null || true; done
    watchers=
}

finish() {
    status=$?
    trap - EXIT
    stop_watchers
    remove_secrets
    if [ "$status" -ne 0 ]; then
        case $step in kubeadm*) exited_components >>"$log" || true ;; esac
        tell_output
        say "bootstrap failed: $step"
    fi
    exit "$status"
}

# cloud-init runs this again for a new instance id on an old disk: kubeadm must not.
if [ -e "$state/started" ]; then
    remove_secrets
    exec /bin/sh /usr/local/lib/guestcluster/restart
fi
trap finish EXIT
mkdir -p "$state"
: >"$state/started"
(umask 077 && : >"$log")

systemctl daemon-reload
systemctl enable guestcluster-restart.service

# What kubeadm and pod networks need of the kernel. Where it cannot be set from here it may be
# set already; if not, kubeadm's own checks say so.
modprobe br_netfilter 2>/dev/null || true
sysctl -e -q -p /etc/sysctl.d/99-guestcluster.conf 2>/dev/null || true

if [ -e /etc/systemd/system/guestcluster-address.service ]; then
    step='setting the address of the machine'
    systemctl enable --now guestcluster-address.service
fi
if [ -e /etc/systemd/system/guestcluster-etcd-disk.service ]; then
    step='mounting the etcd disk'
    systemctl enable --now guestcluster-etcd-disk.service
fi

# The commands may pull images, or install and configure containerd.
problem=
for step in restart-containerd preKubeadmCommands; do
    run_commands "$step"
    configure_mirrors
done
[ -z "$problem" ] || say "warning: registryMirrors may be ignored: $problem"

# After the commands, which may install Kubernetes.
step='enabling the kubelet'
systemctl enable kubelet.service
# It would exit and restart every two seconds until kubeadm configures and starts it.
systemctl stop kubelet.service

# A kubelet must not be newer than the API server. From v1.34 on, etcd gets a flag that the etcd of
# an older kubeadm does not know.
installed=$(kubelet --version 2>/dev/null | cut -d ' ' -f 2)
has=$(minor "$installed")
wants=$(minor "$version")
if [ -n "$has" ] && [ $((has > wants || (has < 34 && wants >= 34))) -eq 1 ]; then
    step="the image contains Kubernetes $installed"
    exit 1
fi

# An older kubeadm only warns, and would upgrade the API server irreversibly.
if [ -e "$inputs/require-matching-kubeadm" ]; then
    step='kubeadm version'
    installed=$(kubeadm version -o short)
    step="the image contains Kubernetes $installed"
    [ "$(minor "$installed")" = "$wants" ] || exit 1
fi

# If this fails, kubeadm waits for the same signature, but only for its own timeout.
if [ -e "$inputs/turn" ]; then
    read -r host port token_id interval <"$inputs/turn"
    /bin/sh "$inputs/wait-for-api" "$host" "$port" /api/v1/namespaces/kube-public/configmaps/cluster-info \
        "jws-kubeconfig-$token_id" $$ "$interval" 2>>"$log" | while IFS= read -r cause; do say "waiting: $cause"; done
fi

check_cluster_ip

step="kubeadm $verb"
say "$step started"
if [ "$verb" = init ]; then
    set -- --skip-token-print --skip-certificate-key-print
else
    set --
fi
watch_components &
watchers=$!
is_member=
if [ "$verb" = join ] && [ -e /etc/kubernetes/pki/ca.key ]; then
    is_member=true
    restart_kubelet_when_served &
    watchers="$watchers $!"
fi
kubeadm "$verb" --config "$config" "$@" >>"$log" 2>&1
stop_watchers
[ -z "$is_member" ] || [ -e "$inputs/kubelet-restarted" ] || restart_kubelet

: >"$state/succeeded"
mark_success
if ! run_commands postKubeadmCommands; then
    tell_output
    say "warning: postKubeadmCommands failed; last output: $(last_output 1)"
fi
say 'bootstrap succeeded'
