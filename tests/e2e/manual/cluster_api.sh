#!/usr/bin/env bash
# Exports a guest to CAPK, replaces CAPK with the operator, and adopts the guest. POD_NETWORK is a CNI.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

ensure_operator
xtask_infra cluster-api

step export
small_guest > guest.yaml
echo '  network: {podCIDR: 10.243.0.0/16, serviceCIDR: 10.95.0.0/16}' >> guest.yaml
kubectl apply -f guest.yaml
kubectl -n tenant-a wait guestcluster/prod '--for=jsonpath={.status.defaults}'
kubectl guestcluster export prod -n tenant-a --to-namespace prod-capi > prod-capi.yaml 2> prod-capi.notes
kubectl delete -f guest.yaml
kubectl create namespace prod-capi
# A new guest encrypts its Secrets, and the key is not exported. The label is for the adoption.
has 'create Secret prod-cp-files .* under the key encryption' < prod-capi.notes
cat > encryption.yaml <<YAML
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - secretbox: {keys: [{name: key1, secret: $(openssl rand -base64 32)}]}
YAML
kubectl -n prod-capi create secret generic prod-cp-files --from-file=encryption=encryption.yaml
kubectl -n prod-capi label secret prod-cp-files guestcluster.dev/node-files=true
kubectl apply --server-side -f prod-capi.yaml
ns=prod-capi kubeconfig=prod-capi.kubeconfig
kubectl -n "$ns" wait --for=condition=ControlPlaneInitialized --timeout=20m clusters.cluster.x-k8s.io/prod
kubectl -n prod-capi get secret prod-kubeconfig -o jsonpath='{.data.value}' | base64 -d > prod-capi.kubeconfig
echo "$POD_NETWORK" > POD-NETWORK.yaml
eventually daemonset kubectl --kubeconfig "$kubeconfig" apply -f POD-NETWORK.yaml
eventually 'general.* Ready' kubectl --kubeconfig "$kubeconfig" get nodes
vmis=$(field vmi '.items[*].metadata.uid')

step replace CAPK
kubectl -n capk-system scale deployment capk-controller-manager --replicas=0
kubectl patch validatingwebhookconfiguration capk-validating-webhook-configuration --type=json \
	-p '[{"op": "replace", "path": "/webhooks/0/failurePolicy", "value": "Ignore"}]'
helm upgrade guestcluster-operator charts/guestcluster-operator \
	--namespace guestcluster-system --reset-then-reuse-values --set capkProvider.enabled=true --wait
eventually declare kubectl guestcluster contract v1beta2
kubectl guestcluster contract v1beta1

step adopt, and undo that
eventually --shadow kubectl guestcluster adopt prod -n "$ns"
kubectl guestcluster adopt prod -n "$ns" --guest-cluster | kubectl create --dry-run=server -f -
kubectl guestcluster adopt prod -n "$ns" --shadow
eventually '1 of 1 workers are ready' kubectl -n "$ns" get guestcluster prod -o yaml
confirm kubectl guestcluster adopt prod -n "$ns" --take-over
kubectl -n "$ns" wait --for=condition=Ready --timeout=15m guestcluster/prod
kubectl -n "$ns" get vm -l guestcluster.dev/adopted | has prod-
kubectl -n "$ns" get secret prod-adoption -o json | jq 'del(.metadata.resourceVersion)' > adoption.json
kubectl -n "$ns" delete secret -l guestcluster.dev/cluster=prod,guestcluster.dev/secret=adoption | has deleted
kubectl create -f adoption.json
kubectl guestcluster adopt prod -n "$ns" --undo
[ "$(field vmi '.items[*].metadata.uid')" = "$vmis" ]

step cancel the move
kubectl -n prod-capi delete clusters.cluster.x-k8s.io prod
kubectl -n "$ns" get vm -o name | refused has prod

step prepare an external infrastructure cluster
kubectl create namespace tenant-a-capi
kubectl create namespace tenant-a-machines
# clusterkubevirtadm would create this.
kubectl -n tenant-a-machines create serviceaccount capk-service-account
kubectl -n tenant-a-machines apply -f - <<'YAML'
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: capk-service-account-token
  annotations: {kubernetes.io/service-account.name: capk-service-account}
YAML
kubectl -n tenant-a-machines patch serviceaccount capk-service-account \
	-p '{"secrets": [{"name": "capk-service-account-token"}]}'
eventually token: kubectl -n tenant-a-machines get secret capk-service-account-token -o yaml > infra.kubeconfig
kubectl -n tenant-a-capi create secret generic infra-kubeconfig \
	--from-file=kubeconfig=infra.kubeconfig --from-literal=namespace=tenant-a-machines
