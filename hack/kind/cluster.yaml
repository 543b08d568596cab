kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking:
  # kindnet's ptp links cut bridged VMs off from Pods on the same host; up.sh installs flannel.
  disableDefaultCNI: true
  # Must match flannel's manifest.
  podSubnet: 10.244.0.0/16
nodes:
  - role: control-plane
  - {role: worker, labels: {topology.kubernetes.io/zone: zone-a}}
  - {role: worker, labels: {topology.kubernetes.io/zone: zone-a}}
  - {role: worker, labels: {topology.kubernetes.io/zone: zone-b}}
  - {role: worker, labels: {topology.kubernetes.io/zone: zone-b}}
# Dedicated CPUs need the static CPU manager, which needs reserved CPUs.
kubeadmConfigPatches:
  - |
    kind: KubeletConfiguration
    cpuManagerPolicy: static
    reservedSystemCPUs: "0"
