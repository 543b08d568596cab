#!/usr/bin/env bash
# The commands that only read.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

settle
machine=prod-cp-1
step status
kubectl get guestcluster -A | has 'tenant-a +prod +True'
kubectl get guestclusters -A | has 'tenant-a +prod'
kubectl -n tenant-a describe guestcluster prod | has EtcdHealthy
kubectl -n tenant-a describe guestcluster prod | has CapacityAvailable
kubectl -n tenant-a get guestcluster prod -o yaml | has 'endpoint: '
kubectl -n tenant-a get guestcluster prod -o jsonpath='{.status.conditions[?(@.type=="CapacityAvailable")].message}' | has 'check passes'
kubectl guestcluster describe "$name" -n "$ns" | has "$machine"
kubectl guestcluster describe -n "$ns" "$name" | has "$machine"
kubectl describe service -n "$ns" prod-api | has 'LoadBalancer Ingress'

step machines
kubectl -n tenant-a get vm,vmi,dv,pod -l guestcluster.dev/cluster=prod | has virt-launcher-prod-cp-1
kubectl -n tenant-a get dv -l guestcluster.dev/disk=golden | has Succeeded
kubectl get datavolumes,vm,vmi -A -o custom-columns=NAME:.metadata.name,URL:.spec..url,IMAGE:.spec..image | has docker://
kubectl --kubeconfig prod.kubeconfig get pods -A -o custom-columns=NAME:.metadata.name,IMAGE:.spec..image | has flannel:
kubectl -n tenant-a describe vmi "$machine" | has Running
kubectl -n tenant-a events --for "vmi/$machine" | has "$machine"
pod=$(kubectl -n tenant-a get pod -l "guestcluster.dev/machine=$machine" -o name)
kubectl -n tenant-a logs "$pod" -c guest-console-log | has 'bootstrap succeeded'
kubectl -n guestcluster-system logs -l app.kubernetes.io/name=guestcluster-operator --tail=100 | has prod
kubectl logs -n kube-system "etcd-$machine" --kubeconfig prod.kubeconfig --tail=1 | has level
kubectl --kubeconfig prod.kubeconfig -n kube-system exec etcd-prod-cp-1 -- etcdctl \
	--cacert=/etc/kubernetes/pki/etcd/ca.crt --cert=/etc/kubernetes/pki/etcd/healthcheck-client.crt \
	--key=/etc/kubernetes/pki/etcd/healthcheck-client.key endpoint health --cluster 2>&1 | grep -c 'is healthy' | has 3
kubectl get vm -A -l guestcluster.dev/cluster -o json | jq -r '.items[]
  | select(any(.spec.template.spec.volumes[]; .cloudInitNoCloud.networkData) | not)
  | .metadata.namespace + "/" + .metadata.name' | refused has prod

step plugin
kubectl guestcluster list -A | has 'tenant-a +prod +(Healthy|Degraded)'
kubectl -n tenant-a wait guestcluster/prod --for=condition=BackupHealthy --timeout=10m
kubectl guestcluster check prod -n tenant-a | has 'WARN +off-site-backups'
kubectl guestcluster bundle prod -n tenant-a | has 'Wrote prod-bundle-'
kubectl guestcluster map -n tenant-a | has "$machine .*host-"
kubectl guestcluster map -A -o html > map.html
has "$machine" < map.html 2> /dev/null
kubectl guestcluster capacity prod -n tenant-a | has host-1
sed 's/replicas: 3/replicas: 4/' examples/guestcluster.yaml > web.yaml
refused kubectl diff -f web.yaml | has 'replicas: 4'
kubectl apply --server-side --force-conflicts --dry-run=server -f web.yaml | has serverside-applied
refused kubectl guestcluster plan -f web.yaml | has 'Create +prod-general-4'
kubectl guestcluster completion kubectl > kubectl_complete-guestcluster
chmod +x kubectl_complete-guestcluster
PATH=$PWD:$PATH kubectl __complete guestcluster describe -n tenant-a '' | has prod
