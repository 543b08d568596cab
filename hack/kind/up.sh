#!/usr/bin/env bash
# Creates a kind cluster that can run guests: flannel, MetalLB, KubeVirt, CDI and a registry.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source-path=SCRIPTDIR source=common.sh
. "$here/common.sh"

kubevirt=${KUBEVIRT_VERSION:-v1.8.4}
cdi=${CDI_VERSION:-v1.65.0}
flannel=${FLANNEL_VERSION:-v0.27.4}
cni_plugins=${CNI_PLUGINS_VERSION:-v1.9.1}
metallb=${METALLB_VERSION:-v0.15.2}

check_host() {
  require docker kind kubectl curl
  (($(nproc) >= 4)) || die "the guest needs 4 CPUs, and this machine has $(nproc)"
  [ -d /proc/sys/net/bridge ] || die "flannel needs a kernel module: sudo modprobe br_netfilter"
  [ "$(cat /proc/sys/fs/inotify/max_user_instances)" -ge 512 ] ||
    die "five nodes need more inotify instances: sudo sysctl fs.inotify.max_user_instances=1024"
  [ -e /dev/kvm ] || echo "warning: no /dev/kvm, so VMs are emulated and may time out" >&2
}

install_cni() {
  # flannel delegates to the bridge plugin, which kind's node image lacks.
  local node releases=https://github.com/containernetworking/plugins/releases/download
  curl -fsSL "$releases/$cni_plugins/cni-plugins-linux-amd64-$cni_plugins.tgz" | tar -xz -C "$scratch"
  for node in $(kind get nodes --name "$cluster"); do
    docker cp "$scratch/bridge" "$node:/opt/cni/bin/bridge"
  done
  kubectl apply -f "https://github.com/flannel-io/flannel/releases/download/$flannel/kube-flannel.yml"
  kubectl wait nodes --all --for=condition=Ready --timeout=5m
}

# Prints the last /28 of an IPv4 CIDR. Docker assigns addresses from the other end.
last_block() {
  local a b c d prefix first
  IFS=./ read -r a b c d prefix <<<"$1"
  first=$(((a << 24 | b << 16 | c << 8 | d) + (1 << (32 - prefix)) - 16))
  echo "$((first >> 24)).$((first >> 16 & 255)).$((first >> 8 & 255)).$((first & 255))/28"
}

install_load_balancer() {
  local subnet
  subnet=$(docker network inspect kind --format '{{range .IPAM.Config}}{{println .Subnet}}{{end}}' | grep -F .)
  kubectl apply -f "https://raw.githubusercontent.com/metallb/metallb/$metallb/config/manifests/metallb-native.yaml"
  cat >"$scratch/pool.yaml" <<YAML
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: kind, namespace: metallb-system}
spec:
  addresses: ["$(last_block "$subnet")"]
  avoidBuggyIPs: true
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: kind, namespace: metallb-system}
YAML
  # Refused until MetalLB's webhook is serving.
  retry kubectl apply -f "$scratch/pool.yaml"
}

install_kubevirt() {
  local emulation=true
  [ ! -e /dev/kvm ] || emulation=false
  # From v1.10, the CRD is too large for a client-side apply.
  kubectl apply --server-side -f "https://github.com/kubevirt/kubevirt/releases/download/$kubevirt/kubevirt-operator.yaml"
  retry kubectl wait crd/kubevirts.kubevirt.io --for=condition=Established --timeout=0
  kubectl apply -f - <<YAML
apiVersion: kubevirt.io/v1
kind: KubeVirt
metadata: {name: kubevirt, namespace: kubevirt}
spec:
  configuration:
    developerConfiguration:
      featureGates: [CPUManager]
      useEmulation: $emulation
YAML
  kubectl -n kubevirt wait kubevirt/kubevirt --for=condition=Available --timeout=15m
  kubectl wait nodes -l topology.kubernetes.io/zone --timeout=5m \
    --for='jsonpath={.metadata.labels.kubevirt\.io/cpumanager}=true'
}

install_cdi() {
  kubectl apply --server-side -f "https://github.com/kubevirt/containerized-data-importer/releases/download/$cdi/cdi-operator.yaml"
  retry kubectl wait crd/cdis.cdi.kubevirt.io --for=condition=Established --timeout=0
  kubectl apply -f - <<YAML
apiVersion: cdi.kubevirt.io/v1beta1
kind: CDI
metadata: {name: cdi}
spec:
  config:
    featureGates: [HonorWaitForFirstConsumer]
    insecureRegistries: ["$(registry_address)"]
YAML
  kubectl wait cdi/cdi --for=condition=Available --timeout=10m
}

check_host
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
kind create cluster --name "$cluster" --config "$here/cluster.yaml"
docker run --detach --name "$registry" --network kind registry:3
install_cni
install_load_balancer
install_kubevirt
install_cdi
echo "The cluster is up: export KUBECONFIG=$KUBECONFIG"
