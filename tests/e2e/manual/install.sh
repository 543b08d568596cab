#!/usr/bin/env bash
# Checks the cluster, and installs the operator in both ways.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

step check the cluster
target/dist/kubectl-guestcluster check | has 'WARN +operator'
kubectl guestcluster check | has 'PASS +kubevirt'
refused kubectl guestcluster check --volumes | has 'add DeclarativeHotplugVolumes'
kubectl get nodes -L kubevirt.io/schedulable,kubevirt.io/cpumanager | has 'true +true'

step follow the advice of check
kubectl cluster-info | has 'is running'
resource=kubevirts
kubectl describe "$resource" -A | has 'Kind: +KubeVirt'
kubectl get pods -A -l kubevirt.io=virt-handler -o wide
class=$(kubectl get storageclass -o 'jsonpath={.items[0].metadata.name}')
kubectl annotate storageclass "$class" storageclass.kubevirt.io/is-default-virt-class=true
kubectl patch storageprofile "$class" --type=merge \
	-p '{"spec":{"claimPropertySets":[{"accessModes":["ReadWriteOnce"],"volumeMode":"Filesystem"}]}}'
eventually Filesystem kubectl get storageprofile "$class" -o yaml

step install the manifest
kubectl apply --server-side -f target/dist/install.yaml 2>&1 | refused has Warning
kubectl -n guestcluster-system rollout status deployment/guestcluster-operator
(
	cd target/dist
	kubectl apply --server-side -f install.yaml
	kubectl annotate crd guestclusters.guestcluster.dev guestcluster.dev/allow-data-loss=true
	kubectl delete -f install.yaml
)

step install the chart
helm install guestcluster-operator target/dist/guestcluster-operator-*.tgz \
	--namespace guestcluster-system --create-namespace --wait 2>&1 | refused has Warning
kubectl -n guestcluster-system get pods -l app.kubernetes.io/instance=guestcluster-operator | has Running
kubectl get pods -A -l app.kubernetes.io/name=guestcluster-operator | has Running
kubectl -n guestcluster-system get pods,events | has Running

step add the health checks of Argo CD
kubectl create namespace argocd
kubectl -n argocd create configmap argocd-cm
kubectl -n argocd patch configmap argocd-cm --patch-file=config/argocd/argocd-cm.yaml | has 'patched$'
