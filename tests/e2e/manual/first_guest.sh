#!/usr/bin/env bash
# Adds a tenant, and creates the README's guest.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

step add a tenant
kubectl create namespace tenant-a
kubectl label namespace tenant-a guestcluster.dev/guests=true
kubectl label --overwrite namespace tenant-a guestcluster.dev/guests=true
kubectl -n tenant-a create rolebinding tenant --clusterrole=guestcluster-tenant --group=tenant-a
kubectl -n tenant-a create rolebinding prod-kubeconfig --role=prod-kubeconfig --group=tenant-a

step create the guest
kubectl apply -f examples/namespace.yaml -f examples/guestcluster.yaml
kubectl apply -f examples/guestcluster.yaml 2>&1 | refused has Warning
cp examples/guestcluster.yaml .
kubectl -n tenant-a apply -f guestcluster.yaml
field guestcluster/prod .metadata.generation | has '^1$'
kubectl -n tenant-a wait --for=condition=Ready --timeout=15m guestcluster/prod
kubectl -n tenant-a wait --for=condition=Ready --timeout=15m guestcluster --all

step use it
target/dist/kubectl-guestcluster kubeconfig prod -n tenant-a > prod.kubeconfig
kubectl --kubeconfig prod.kubeconfig get nodes -L guestcluster.dev/host | has 'prod-general-3 .* host-'
kubectl guestcluster kubeconfig prod -n tenant-a > prod.kubeconfig
kubectl --kubeconfig prod.kubeconfig get nodes | has 'prod-cp-3 +Ready'
cp "$KUBECONFIG" merged.kubeconfig
KUBECONFIG=merged.kubeconfig kubectl guestcluster kubeconfig prod -n tenant-a --merge
KUBECONFIG=merged.kubeconfig kubectl --context tenant-a/prod get nodes | has prod-cp-1

step check the roles
user=jane
kubectl -n tenant-a get secret prod-kubeconfig --as="$user" --as-group=tenant-a
kubectl guestcluster kubeconfig prod -n tenant-a --as="$user" --as-group=tenant-a --as-group=other | has client-key-data
refused kubectl guestcluster describe prod -n tenant-a --as="$user" | has 'User "jane" cannot'
kubectl -n tenant-a delete rolebinding tenant prod-kubeconfig
kubectl -n tenant-a create rolebinding tenant --clusterrole=guestcluster-tenant --user="$user"
kubectl -n tenant-a create rolebinding prod-kubeconfig --role=prod-kubeconfig --user="$user"
kubectl -n tenant-a create rolebinding support --clusterrole=guestcluster-vm-access --user=jane
eventually yes kubectl -n tenant-a auth can-i create guestclusters --as="$user"
eventually yes kubectl -n tenant-a auth can-i get secret/prod-kubeconfig --as="$user"
refused kubectl -n tenant-a get secret prod-ca --as="$user" | has Forbidden
