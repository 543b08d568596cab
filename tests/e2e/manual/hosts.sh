#!/usr/bin/env bash
# Drains, maintenance and fencing.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

machine=prod-cp-2
host_of() { field "vmi/$machine" .status.nodeName; }
moved() {
	eventually "^host-[^${host#host-}]" host_of
	kubectl -n "$ns" wait "vmi/$machine" --for=condition=Ready --timeout=5m
	settle
}
stop_operator() {
	kubectl -n guestcluster-system scale deployment guestcluster-operator --replicas=0
	kubectl -n guestcluster-system delete pod --all
}
start_operator() {
	kubectl -n guestcluster-system scale deployment guestcluster-operator --replicas=2
}

step HostMaintenance
host=$(host_of)
sed -i "s/nodeName: .*/nodeName: $host/" examples/hostmaintenance.yaml
kubectl apply -f examples/hostmaintenance.yaml
kubectl patch hm host-3-firmware --type=merge -p '{"spec":{"forceAfterSeconds":1800}}'
kubectl wait hm/host-3-firmware --for=condition=Ready --timeout=30m
kubectl get hm | has Emptied
kubectl get hostmaintenance host-3-firmware -o yaml | has "name: $machine"
kubectl drain "$host" --ignore-daemonsets --delete-emptydir-data
kubectl delete hm host-3-firmware
kubectl get node "$host" | has ' Ready '
moved

step the tour
infra -n "$ns" patch guestcluster "$name" --type=merge -p '{"spec":{"controlPlane":{"replicas":3}}}'
limit=3 refused infra -n "$ns" get guestcluster "$name" --watch | has 3/3
host=$(kubectl get nodes -o name | grep -vFf <(field vmi '.items[*].status.nodeName' | tr ' ' '\n') | head -n 1)
infra create -f - <<YAML
apiVersion: guestcluster.dev/v1alpha1
kind: HostMaintenance
metadata: {name: tour}
spec: {nodeName: ${host#node/}}
YAML
infra wait hm/tour --for=condition=Ready --timeout=10m
infra -n "$ns" get vmi | refused has "${host#node/}"
infra delete hm tour

step cancel a drain
host=$(host_of)
stop_operator
refused timeout 8 kubectl drain "$host" --ignore-daemonsets --delete-emptydir-data
field "vmi/$machine" .status.evacuationNodeName | has "$host"
kubectl guestcluster undrain "$host" | has "$machine"
field "vmi/$machine" .status.evacuationNodeName | refused has host

step move a machine without the operator
kubectl cordon "$host"
kubectl delete vmi -n "$ns" "$machine" --dry-run=server
kubectl -n "$ns" delete vmi "$machine"
start_operator
moved
kubectl uncordon "$host"

step fence a host
host=$(host_of)
xtask_infra fault kill-host "$host"
eventually NotReady kubectl get node "$host"
kubectl taint node "$host" node.kubernetes.io/out-of-service=nodeshutdown:NoExecute
moved
kubectl guestcluster map -A --by host | grep "$machine" | has "$(host_of)"
xtask_infra fault revive-host "$host"
kubectl taint node "$host" node.kubernetes.io/out-of-service-
eventually ' Ready ' kubectl get node "$host"
