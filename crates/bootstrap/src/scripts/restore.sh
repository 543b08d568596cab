#!/bin/sh
# Fills etcd's data directory from a snapshot: restore NAME ADDRESS SERVER_IP SERVER_PORT [etcdutl]
# The last argument means that the server also has etcdutl. With GATE_PORT, the old control plane may
# still serve, and this returns only once that port answers.
set -eu
# shellcheck source=console.sh
. /usr/local/lib/guestcluster/console
umask 077

name=$1
peer_url=https://$2:2380
server_ip=$3
server_port=$4
served_tool=${5:-}
config=/run/kubeadm/kubeadm.yaml
work=/var/lib/guestcluster/restore
data=/var/lib/etcd

download() {
	/bin/sh /usr/local/lib/guestcluster/transfer GET "$work/$1" "$server_ip" "$server_port"
}

# The operator deletes a machine that waits in vain.
wait_for_port() {
	told=
	count=0
	until error=$(POLL=true /bin/sh /usr/local/lib/guestcluster/transfer GET "$work/revision-bump" "$server_ip" "$1" 2>&1); do
		# Ignores changing durations, and leaves room in the lines of the console that the operator keeps.
		key=$(echo "error $error" | tr -d 0-9)
		if [ "$key" != "$told" ] && [ "$count" -lt 8 ]; then
			say "waiting: $server_ip:$1 does not answer: $(echo "$error" | tail -n 1)"
			told=$key
			count=$((count + 1))
		fi
		sleep 0.2
	done
	[ -z "$told" ] || say "$server_ip:$1 answers"
}

# Prints the path of one of etcd's binaries, which are static.
from_image() {
	find "$images" -path "*/bin/$1" | grep -m 1 .
}

mkdir -p "$work/image" "$data"
trap 'rm -f "$work/snapshot.db" "$work/etcdutl"' EXIT

# Unlike `kubeadm config images pull`, this skips images that are present. `kubeadm init` verifies the
# system later.
kubeadm init phase preflight --config "$config" --ignore-preflight-errors=SystemVerification
# The download needs only one of these keys, but generating the others takes seconds of the outage.
kubeadm init phase certs all --config "$config"
kubeadm init phase kubeconfig all --config "$config"
[ -z "${GATE_PORT:-}" ] || wait_for_port "$server_port"
download snapshot.db
download revision-bump

# Without ctr, the image's unpacked layers will do.
images=/var/lib/containerd
if command -v ctr >/dev/null; then
	images=$work/image
	ctr --namespace k8s.io images mount "$(kubeadm config images list --config "$config" | grep '/etcd:')" "$images"
fi
if ! tool=$(from_image etcdutl || command -v etcdutl); then
	if [ -n "$served_tool" ]; then
		download etcdutl
		tool=$work/etcdutl
		chmod +x "$tool"
	# Images of etcd 3.5 may have only etcdctl, which takes the same flags.
	elif ! tool=$(from_image etcdctl); then
		echo "kubeadm's etcd image has neither etcdutl nor etcdctl: add etcdutl to the node image"
		exit 1
	fi
fi

# A server that does not know the snapshot's revision sends the target, negated.
bump=$(cat "$work/revision-bump")
if [ "$bump" -lt 0 ]; then
	summary=$("$tool" snapshot status "$work/snapshot.db")
	bump=$((-bump - $(echo "$summary" | cut -d , -f 2)))
fi
"$tool" snapshot restore "$work/snapshot.db" --data-dir "$data/restore" \
	--name "$name" --initial-cluster "$name=$peer_url" --initial-cluster-token "$name" \
	--initial-advertise-peer-urls "$peer_url" \
	--bump-revision "$bump" --mark-compacted
mv "$data/restore/member" "$data/member"
rmdir "$data/restore"
[ "$images" != "$work/image" ] || ctr --namespace k8s.io images unmount --rm "$images"
[ -z "${GATE_PORT:-}" ] || wait_for_port "$GATE_PORT"
