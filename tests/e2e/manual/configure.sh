#!/usr/bin/env bash
# Changes that replace no machine.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

step add-ons
helm create ingress-chart
helm template --include-crds --no-hooks ingress ingress-chart -s templates/serviceaccount.yaml > ingress.yaml
kubectl -n tenant-a create configmap ingress --from-file=ingress.yaml
kubectl -n tenant-a label configmap ingress guestcluster.dev/addon=true
edit '{"addons": {"manifests": [{"name": "ingress", "configMap": "ingress"}]}, "loadBalancers": {"enabled": true}}'
kubectl -n tenant-a wait guestcluster/prod --for=condition=AddonsReady --timeout=10m
guest get serviceaccount ingress-ingress-chart
kubectl apply --server-side --dry-run=server -f ingress.yaml --kubeconfig prod.kubeconfig

# The CNIs cannot be downloaded, so their sources hold other manifests.
touch cilium.yaml tigera-operator.yaml settings.yaml
kubectl -n tenant-a create configmap cni --from-file=cilium.yaml
kubectl -n tenant-a delete configmap cni
kubectl -n tenant-a create configmap cni --from-file=tigera-operator.yaml --from-file=settings.yaml
kubectl -n tenant-a label configmap cni guestcluster.dev/addon=true

step load balancers
guest apply -f examples/apps/hello.yaml
eventually 'LoadBalancer +[0-9.]+ +10\.' guest get service hello
kubectl get service -A -l guestcluster.dev/mirror | has prod-lb-
guest get nodes -L guestcluster.dev/host | has host-
infra -n "$ns" get guestcluster,vm,pvc,svc | has prod-api
infra -n "$ns" describe guestcluster "$name" | has LoadBalancersReady
guest delete -f examples/apps/hello.yaml

step images, files and volumes
echo secret | tee password.txt > ca.crt
kubectl -n tenant-a create secret generic registry-login \
	--from-literal=accessKeyId=USER --from-file=secretKey=password.txt
kubectl -n tenant-a create configmap registry-ca --from-file=ca.crt
kubectl -n tenant-a label secret registry-login guestcluster.dev/node-files=true
kubectl create namespace images
kubectl label namespace images guestcluster.dev/shared-images=true
kubectl create clusterrolebinding tenant-a-prod-expansion \
	--clusterrole=guestcluster-volume-expansion --serviceaccount=tenant-a:prod-guest-csi
eventually yes kubectl auth can-i get pv --as=system:serviceaccount:tenant-a:prod-guest-csi
kubectl -n tenant-a get dv -l guestcluster.dev/cluster=prod,guestcluster.dev/disk=volume 2>&1 | has 'No resources'

step work on a machine by hand
kubectl -n tenant-a annotate vm prod-cp-1 guestcluster.dev/unmanaged=true
kubectl -n tenant-a annotate vm prod-cp-1 guestcluster.dev/unmanaged-
kubectl -n tenant-a annotate vm prod-cp-1 guestcluster.dev/unmanaged=true
kubectl annotate vm prod-cp-1 -n tenant-a guestcluster.dev/unmanaged-
kubectl -n tenant-a annotate guestcluster prod guestcluster.dev/repair-drift=true

step scale
edit '{"workers": [{"name": "general", "replicas": 1}]}'
settle
kubectl -n tenant-a patch guestcluster prod --type=json \
	-p '[{"op":"replace","path":"/spec/workers/0/replicas","value":2}]'
settle
refused timeout 3 kubectl -n tenant-a get guestcluster prod --watch | has 2/2
guest get nodes | grep -c 'prod-general.* Ready' | has 2
edit '{"workers": [{"name": "general", "replicas": 1}]}'
settle
