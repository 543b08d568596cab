#!/usr/bin/env bash
# On the cluster of up.sh: installs the operator, and takes a guest through restarts and a drain.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source-path=SCRIPTDIR source=common.sh
. "$here/common.sh"

(($# == 1 || $# == 2)) || die "usage: $0 DIST_DIRECTORY [NODE_IMAGE_ARCHIVE]"
dist=$1 archive=${2:-}
[ -f "$dist/SHA256SUMS" ] || die "$dist is not the output of 'cargo xtask dist'"
[ -z "$archive" ] || [ -f "$archive" ] || die "$archive does not exist; build it with 'cargo xtask image'"
require docker kind kubectl helm curl
guest_kubeconfig=$(mktemp)
trap 'rm -f "$guest_kubeconfig"' EXIT

guest() {
  kubectl --kubeconfig "$guest_kubeconfig" --request-timeout=30s "$@"
}

boot_id() {
  guest get node "$1" -o 'jsonpath={.status.nodeInfo.bootID}'
}

# A Node's Ready condition outlives its VM for a while; a new boot ID proves that it is back.
has_rebooted() {
  local current
  current=$(boot_id "$1") && [ "$current" != "$2" ]
}

serves_page() {
  local address
  address=$(guest get service hello -o 'jsonpath={.status.loadBalancer.ingress[0].ip}') &&
    [[ -n $address && $(curl -fsS --noproxy '*' --max-time 5 "http://$address") == Hello* ]]
}

manifest() {
  local readme=$here/../../examples/guestcluster.yaml
  if [ -n "$archive" ]; then
    sed "s|NODE_IMAGE|$image|" "$here/guest.yaml"
  elif (($(nproc) >= 16 && $(awk '/^MemTotal/ {print $2}' /proc/meminfo) >= 60 << 20)); then
    cat "$readme"
  else
    echo "This machine is too small for the README's guest, so small.yaml shrinks it" >&2
    kubectl patch --local -f "$readme" --type=merge --patch-file="$here/small.yaml" -o yaml
  fi
}

if [ -n "$archive" ]; then
  require skopeo
  image=$(registry_address)/guest/node:kind
  skopeo copy --dest-tls-verify=false "oci-archive:$archive" "docker://$image"
fi
kind load image-archive --name "$cluster" "$dist/guestcluster-operator.oci.tar"
helm upgrade --install guestcluster-operator "$dist"/guestcluster-operator-*.tgz \
  --namespace guestcluster-system --create-namespace --wait
kubectl apply -f "$here/../../examples/namespace.yaml"
"$dist/kubectl-guestcluster" check -n tenant-a

name=$(manifest | kubectl apply -f - -o 'jsonpath={.metadata.name}')
kubectl -n tenant-a wait "guestcluster/$name" --for=condition=Ready --timeout=30m
kubectl -n tenant-a get secret "$name-kubeconfig" -o 'jsonpath={.data.value}' | base64 -d >"$guest_kubeconfig"
retry guest -n kube-system wait deployment/coredns --for=condition=Available --timeout=0
accepted=$(kubectl -n tenant-a get "guestcluster/$name" -o 'jsonpath={.status.conditions[?(@.type=="Accepted")]}')
[[ $accepted != *RootDiskNotExpanded* && $accepted != *FeatureGateMissing* ]] || die "$accepted"
guest create configmap survives-restart

nodes=$(guest get nodes -o 'jsonpath={.items[*].metadata.name}')
for node in $nodes; do
  before=$(boot_id "$node")
  kubectl -n tenant-a delete vmi "$node"
  retry has_rebooted "$node" "$before"
done
kubectl -n tenant-a wait "guestcluster/$name" --for=condition=Ready --timeout=10m
guest get configmap survives-restart

kubectl -n tenant-a patch "guestcluster/$name" --type=merge -p '{"spec":{"loadBalancers":{"enabled":true}}}'
guest apply -f "$here/../../examples/apps/hello.yaml"
retry serves_page

# Disks are local to their host, so the worker waits for the uncordon.
worker=$(guest get pods -l app=hello -o 'jsonpath={.items[0].spec.nodeName}')
host=$(kubectl -n tenant-a get vmi "$worker" -o 'jsonpath={.status.nodeName}')
before=$(boot_id "$worker")
kubectl drain "$host" --pod-selector="guestcluster.dev/machine=$worker" --delete-emptydir-data --timeout=10m
kubectl uncordon "$host"
retry has_rebooted "$worker" "$before"
kubectl -n tenant-a wait "guestcluster/$name" --for=condition=Ready --timeout=10m
retry serves_page

kubectl -n tenant-a delete "guestcluster/$name" --timeout=10m
echo "Passed.${archive:+ For more guests, use spec.image.registry: $image}"
