# OpenShift 4.20, to which MetalLB and the CPU manager were added.
# Its versions are inferred from the release cadence. Security context constraints are not modelled.
platform: OpenShift
apiGroups: [config.openshift.io, metallb.io]
kubernetes: 1.33.4
kubevirt: v1.6.6
# openshift/cluster-kube-apiserver-operator at c813e820b, bindata/assets/config/defaultconfig.yaml
admissionPlugins: [OwnerReferencesPermissionEnforcement]
patches:
  # kubevirt/hyperconverged-cluster-operator at 03da3cff7, controllers/handlers/kubevirt.go.
  # ExpandDisks is assumed.
  kubevirt kubevirt -n kubevirt:
    spec:
      workloadUpdateStrategy: {workloadUpdateMethods: [LiveMigrate]}
      configuration: {developerConfiguration: {featureGates: [CPUManager, ExpandDisks]}}
objects:
  - apiVersion: v1
    kind: Namespace
    metadata: {name: tenant-a, annotations: {openshift.io/sa.scc.uid-range: 1000680000/10000}}
  # OVN-Kubernetes, which has its own IPAM. It selects no host.
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: ovnkube-node, namespace: kube-system}
    spec:
      selector: {matchLabels: &ovn {app: ovnkube-node}}
      template: {metadata: {labels: *ovn}, spec: {nodeSelector: *ovn, containers: [{name: ovn, image: registry.local/ovn}]}}
drain: [drain HOST --ignore-daemonsets --delete-emptydir-data --timeout=4m]
undrain: [uncordon HOST]
