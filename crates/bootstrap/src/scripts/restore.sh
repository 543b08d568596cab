#!/bin/sh
# Fills etcd's data directory from a snapshot: restore NAME ADDRESS SERVER_IP SERVER_PORT
set -eu
umask 077

name=$1
peer_url=https://$2:2380
server_ip=$3
server=snapshot:$4
config=/run/kubeadm/kubeadm.yaml
pki=/etc/kubernetes/pki/etcd
work=/var/lib/guestcluster/restore
data=/var/lib/etcd

# A failed attempt can mean that the server's Pod is being recreated.
download() {
	for _ in $(seq 30); do
		if curl --fail --silent --show-error --noproxy '*' --connect-timeout 5 --speed-time 60 \
			--resolve "$server:$server_ip" --cacert "$pki/ca.crt" \
			--cert "$pki/healthcheck-client.crt" --key "$pki/healthcheck-client.key" \
			--output "$work/$1" "https://$server/$1"; then
			return 0
		fi
		sleep 4
	done
	return 1
}

for tool in curl ctr; do
	if ! command -v "$tool" >/dev/null; then
		echo "the node image lacks $tool, which a restore needs"
		exit 1
	fi
done

mkdir -p "$work/image" "$data"
trap 'rm -f "$work/snapshot.db"' EXIT

# Unlike `kubeadm config images pull`, this skips images that are present. `kubeadm init` verifies the
# system later.
kubeadm init phase preflight --config "$config" --ignore-preflight-errors=SystemVerification
kubeadm init phase certs etcd-healthcheck-client --config "$config"
download snapshot.db
download revision-bump

image=$(kubeadm config images list --config "$config" | grep '/etcd:')
ctr --namespace k8s.io images mount "$image" "$work/image"
# The binaries are static. Images of etcd 3.5 may have only etcdctl, which takes the same flags.
cd "$work/image"
tool=usr/local/bin/etcdutl
if [ ! -x "$tool" ] && ! tool=$(command -v etcdutl); then
	echo "$image has no etcdutl. If etcdctl fails, add etcdutl to the node image"
	tool=usr/local/bin/etcdctl
fi
"$tool" snapshot restore "$work/snapshot.db" --data-dir "$data/restore" \
	--name "$name" --initial-cluster "$name=$peer_url" --initial-cluster-token "$name" \
	--initial-advertise-peer-urls "$peer_url" \
	--bump-revision "$(cat "$work/revision-bump")" --mark-compacted
cd /
mv "$data/restore/member" "$data/member"
rmdir "$data/restore"
ctr --namespace k8s.io images unmount --rm "$work/image"
