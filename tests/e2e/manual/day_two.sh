#!/usr/bin/env bash
# Hibernates a small guest, changes its credentials, and undoes a drain.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

ensure_operator
small_guest | kubectl apply -f -
settle

step hibernate and resume
kubectl guestcluster hibernate prod -n tenant-a | has 'All machines are stopped'
kubectl guestcluster resume prod -n tenant-a | has 'not hibernated'

step restart and replace a worker
kubectl guestcluster restart prod prod-general-1 -n tenant-a | has Restarted
confirm kubectl guestcluster replace prod prod-general-1 -n tenant-a | has Replaced
kubectl -n tenant-a annotate --overwrite guestcluster prod "guestcluster.dev/open-until=$(date -u -d +2hours +%FT%TZ)"
settle

step history and undo
eventually 'Revision 1' kubectl guestcluster history prod -n tenant-a
edit '{"workers": [{"name": "general", "replicas": 1, "labels": {"tier": "web"}}]}'
eventually 'labels: set to ."tier"' kubectl guestcluster history prod -n tenant-a
confirm kubectl guestcluster undo prod -n tenant-a
field guestcluster/prod .spec.workers | refused has tier
settle

step copy for staging
kubectl guestcluster kubeconfig prod -n tenant-a > prod.kubeconfig
guest create namespace shop
guest -n shop create deployment web --image=web --replicas=0
guest -n shop expose deployment web --port=80 --type=NodePort
guest -n shop annotate service web service.beta.kubernetes.io/aws-load-balancer-internal=true
guest -n shop create secret generic password --from-literal=value=production
kubectl -n tenant-a get guestcluster prod -o json | jq -f examples/staging/guest.jq | kubectl -n tenant-a create -f -
kubectl -n tenant-a wait --for=condition=Ready --timeout=15m guestcluster/staging
kubectl guestcluster kubeconfig staging -n tenant-a > staging.kubeconfig
kubectl --kubeconfig staging.kubeconfig create namespace shop
kubectl --kubeconfig prod.kubeconfig -n shop get deploy,sts,ds,cronjob,svc,cm,sa,role,rolebinding,pvc,hpa,pdb,netpol -o json \
	| jq -f examples/staging/applications.jq | kubectl --kubeconfig staging.kubeconfig apply -f -
kubectl --kubeconfig staging.kubeconfig -n shop get deploy/web svc/web -o yaml | has load-balancer-internal
refused kubectl --kubeconfig staging.kubeconfig -n shop get secret password | has NotFound
[ "$(field secret/prod-ca '.data.tls\.crt')" != "$(field secret/staging-ca '.data.tls\.crt')" ]
kubectl -n tenant-a delete guestcluster staging

step revoke
kubectl guestcluster kubeconfig prod -n tenant-a > prod.kubeconfig
kubectl -n tenant-a patch guestcluster prod --type=merge -p '{"spec": {"credentials": {"kubeconfigGeneration": 1}}}'
kubectl -n tenant-a wait --for=condition=CredentialsUpToDate guestcluster/prod
refused guest get nodes | has Forbidden

step rotate, and cancel that
refused edit '{"credentials": {"rotation": {"generation": 2, "step": "Drop"}}}' | has 'must follow Sign'
kubectl guestcluster rotate prod -n tenant-a --dry-run | has Trust
# As after a leak, the step follows another edit at once.
edit '{"credentials": {"kubeconfigGeneration": 2}}'
confirm kubectl guestcluster rotate prod -n tenant-a | has 'For the next step'
confirm kubectl guestcluster rotate prod -n tenant-a --cancel | has 'of generation 1'
settle

step show racks
kubectl label nodes --all example.com/rack=rack-1
kubectl guestcluster map -n tenant-a --topology-key example.com/rack | has rack-1

step undo a drain
host=$(field vmi '.items[0].status.nodeName')
edit '{"paused": true}'
refused timeout 8 kubectl drain "$host" --ignore-daemonsets --delete-emptydir-data
kubectl guestcluster undrain "$host" | has 'Cancelled the eviction'
field vmi '.items[*].status.evacuationNodeName' | refused has host
edit '{"paused": false}'
kubectl -n tenant-a delete guestcluster prod
