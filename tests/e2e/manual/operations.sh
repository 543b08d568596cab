#!/usr/bin/env bash
# Upgrades the operator, and orphans and protects the guest. No VM restarts.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

vmis=$(field vmi '.items[*].metadata.uid')

step upgrade the operator, and undo that
repository=registry.local/guestcluster/operator tag=new
image() { kubectl -n guestcluster-system get deployment guestcluster-operator -o 'jsonpath={..image}'; }
helm upgrade guestcluster-operator charts/guestcluster-operator --namespace guestcluster-system \
	--reset-then-reuse-values --set "image.repository=$repository,image.tag=$tag" --wait
image | has ":$tag"
helm rollback guestcluster-operator --namespace guestcluster-system --wait
image | has :dist

step a guest is protected by default
refused kubectl -n "$ns" delete vm,dv --all --dry-run=server | has 'deleting VirtualMachine prod-general'
# The API server names one of the policies that refuse, so the others are lifted.
kubectl annotate namespace "$ns" guestcluster.dev/allow-data-loss=true
refused kubectl delete namespace "$ns" --dry-run=server | has 'protected from deletion'
kubectl annotate namespace "$ns" guestcluster.dev/allow-data-loss-
refused edit '{"workers": []}' | has 'omits pool general'
refusal=$(refused kubectl delete guestcluster "$name" -n "$ns")
eval "${refusal##*run: }"
field guestcluster/prod .spec.deletion.protected | has false
kubectl -n tenant-a patch guestcluster prod --type=merge -p '{"spec":{"deletion":{"protected":false}}}'

step orphan the guest and take it back
kubectl -n tenant-a get guestcluster prod -o json | jq '{apiVersion, kind, metadata: {name: "prod"}, spec} | del(.spec.restore)' > prod.yaml
kubectl -n tenant-a delete guestcluster prod --cascade=orphan
guest get nodes
kubectl -n tenant-a apply -f prod.yaml
settle
[ "$(field vmi '.items[*].metadata.uid')" = "$vmis" ]
