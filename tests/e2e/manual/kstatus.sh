#!/usr/bin/env bash
# Takes each kind through its states, and asks kstatus what Flux would make of them.
# shellcheck source=third_party.sh
. "$(dirname "$0")/third_party.sh"

# is STATUS OBJECT [CONDITION]: checks kstatus's verdict once the operator has seen the spec and set the condition.
is() {
	local object
	kubectl -n "$ns" wait "$2" --timeout=5m \
		"--for=jsonpath={.status.observedGeneration}=$(field "$2" .metadata.generation)"
	object=$(kubectl -n "$ns" wait "$2" "--for=condition=${3:-Ready}" --timeout=5m -o json)
	kstatus <<< "$object" | has "^$1"
}

step a class and its rollout
kubectl create -f examples/classes/rollout.yaml -o json | kstatus | has ^InProgress
is InProgress gcr/standard Reconciling
kubectl create -f examples/classes/class.yaml -o json | jq -s first | kstatus | has ^InProgress
is Current gcc/standard
is Current gcr/standard
kubectl delete -f examples/classes/rollout.yaml -f examples/classes/class.yaml --wait=false

step a backup that waits for its guest
kubectl -n "$ns" create -f - -o json <<YAML | kstatus | has ^InProgress
apiVersion: guestcluster.dev/v1alpha1
kind: GuestClusterBackup
metadata: {name: early}
spec: {clusterName: prod}
YAML
is InProgress gcb/early Reconciling

step a new guest
create_guest '{}' -o json | kstatus | has ^InProgress
is InProgress guestcluster/prod Reconciling
settle
is Current guestcluster/prod

step the backup fails for lack of a destination
is Failed gcb/early Taken=False
kubectl -n "$ns" delete gcb early

step a paused guest
kubectl -n "$ns" patch guestcluster prod --type=merge -p '{"spec": {"paused": true}}' -o json | kstatus | has ^InProgress
is Current guestcluster/prod Paused

step a host drain that waits for it
sed "s/nodeName: .*/nodeName: $(field vmi/prod-cp-1 .status.nodeName)/" examples/hostmaintenance.yaml |
	kubectl create -f - -o json | kstatus | has ^InProgress
is Failed hm/host-3-firmware Stalled
kubectl delete hm host-3-firmware

step a hibernated guest, and an empty host
edit '{"paused": false, "hibernated": true}'
is InProgress guestcluster/prod Hibernated
kubectl create -f examples/hostmaintenance.yaml
is Current hm/host-3-firmware
kubectl delete hm host-3-firmware

step a stalled guest
kubectl -n "$ns" delete guestcluster prod --cascade=orphan
create_guest '{"network": {"dnsDomain": "other.local"}}'
is Failed guestcluster/prod Stalled
kubectl -n "$ns" delete guestcluster prod --cascade=orphan

step a rollout of a Ready guest
create_guest '{}'
settle
edit "{\"rolloutAfter\": \"$(date -u +%FT%TZ)\"}"
is InProgress guestcluster/prod UpToDate=False

step a deleted guest
kubectl delete --raw "/apis/guestcluster.dev/v1alpha1/namespaces/$ns/guestclusters/prod" | kstatus | has ^Terminating
kubectl -n "$ns" wait guestcluster/prod --for=delete --timeout=5m
