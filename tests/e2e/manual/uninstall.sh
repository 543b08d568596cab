#!/usr/bin/env bash
# Removes the guests and the operator.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

kubectl get guestcluster -A -o json |
	kubectl patch -f - --type=merge -p '{"spec":{"deletion":{"protected":false}}}'
kubectl delete hm --all
kubectl delete guestcluster --all --all-namespaces
helm uninstall guestcluster-operator --namespace guestcluster-system
refused kubectl delete crd guestclusters.guestcluster.dev | has allow-data-loss
kubectl delete validatingadmissionpolicy,validatingadmissionpolicybinding -l app.kubernetes.io/name=guestcluster-operator
eventually 'deleted .server dry run' kubectl delete crd guestclusters.guestcluster.dev --dry-run=server
kubectl delete crd guestclusters.guestcluster.dev guestclusterbackups.guestcluster.dev \
	guestclusterclasses.guestcluster.dev guestclusterrollouts.guestcluster.dev hostmaintenances.guestcluster.dev
kubectl delete crd machinesets.guestcluster.dev machines.guestcluster.dev
kubectl delete priorityclass guestcluster-control-plane
kubectl get vm,crd,validatingadmissionpolicy -A -o name | refused has 'guestcluster|^virtualmachine'
