#!/usr/bin/env bash
# A class, its guest and a fleet rollout.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

step create a guest of a class
kubectl apply -f examples/classes/class.yaml
kubectl apply -f examples/classes/guest.yaml
eventually 'standard +1 ' kubectl -n acme-prod get guestcluster shop -o wide
kubectl -n acme-prod get guestcluster shop -o jsonpath='{.status.class.effectiveSpec}' | jq | has encryptionAtRest
eventually 'Guests: +1' kubectl describe gcc
kubectl annotate namespace tenant-a guestcluster.dev/classes=standard
kubectl annotate namespace tenant-a guestcluster.dev/classes-

step use the plugin in its namespace
cp "$KUBECONFIG" tenant.kubeconfig
export KUBECONFIG=tenant.kubeconfig
kubectl config set-context --current --namespace acme-prod
kubectl guestcluster create shop --class standard --workers 3:small | kubectl apply -f - | has shop
name=shop
kubectl guestcluster describe "$name" | has shop
kubectl guestcluster export "$name" --to-namespace elsewhere | has KubeadmControlPlane

step roll out a revision
sed -i 's/revision: "1"/revision: "2"/' examples/classes/{class,rollout}.yaml
kubectl apply -f examples/classes/class.yaml -f examples/classes/rollout.yaml
refused timeout 5 kubectl get gcr standard -o wide --watch | has standard
kubectl get gcr standard -o jsonpath='{.status.guests}' | jq | has shop
kubectl patch gcr standard --type=merge -p '{"spec":{"paused":true}}'
eventually Paused kubectl get gcr standard
