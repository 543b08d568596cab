# Paths are in cozystack/cozystack v1.6.2. Cilium is present only as its configuration.
platform: Cozystack
# packages/core/platform/templates/_helpers.tpl selects MetalLB.
apiGroups: [cozystack.io, metallb.io]
patches:
  # No static CPU manager policy was found there.
  nodes: {metadata: {labels: {kubevirt.io/cpumanager: "false"}}}
  # packages/system/kubevirt/templates/kubevirt-cr.yaml
  kubevirt kubevirt -n kubevirt: {spec: {workloadUpdateStrategy: {workloadUpdateMethods: [LiveMigrate, Evict]}}}
objects:
  # packages/system/cilium/values.yaml
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: cilium-config, namespace: kube-system}
    data: {ipam: kubernetes, kube-proxy-replacement: "true", enable-sctp: "true", enable-envoy-config: "true"}
  # packages/apps/tenant/templates
  - apiVersion: v1
    kind: Namespace
    metadata: {name: tenant-a, labels: {tenant.cozystack.io/tenant-root: "", tenant.cozystack.io/tenant-a: ""}}
drain: [drain HOST --ignore-daemonsets --delete-emptydir-data --timeout=4m]
undrain: [uncordon HOST]
