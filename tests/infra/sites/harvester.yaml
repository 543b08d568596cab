# Paths are in harvester/harvester, branch v1.9 at 5fac60470, unless stated.
platform: Harvester
apiGroups: [harvesterhci.io]
# deploy/charts/harvester/values.yaml, in branch v1.8 at 131ba2040
kubevirt: 1.7.4-150700.3.24.2
# deploy/charts/harvester/Chart.yaml has kube-vip without its allocator.
allocator: OnRequest
# kube-vip v1.2.3, pkg/endpoints/endpoints.go
addressNeedsBackend: true
patches:
  # The CPU manager is a choice for each host.
  nodes: {metadata: {labels: {kubevirt.io/cpumanager: null, cpumanager: "false"}}}
  kubevirt kubevirt -n kubevirt:
    spec:
      # deploy/charts/harvester/values.yaml
      workloadUpdateStrategy: {workloadUpdateMethods: [LiveMigrate]}
      configuration:
        developerConfiguration: {featureGates: [CPUManager, ExpandDisks]}
        # pkg/settings/settings_helper.go
        additionalGuestMemoryOverheadRatio: "1.5"
objects:
  # The management address: pkg/controller/master/rancher/register.go. It has backends there.
  - apiVersion: v1
    kind: Service
    metadata:
      name: ingress-expose
      namespace: kube-system
      annotations: {kube-vip.io/loadbalancerIPs: 10.79.0.250, kube-vip.io/allow-reconcile-without-endpoints: "true"}
    spec: {type: LoadBalancer, ports: [{port: 443}]}
  # pkg/webhook/resources/virtualmachine/mutator.go, with the default overcommit
  - apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicy
    metadata: {name: overcommit}
    spec:
      reinvocationPolicy: Never
      matchConstraints:
        resourceRules: [{apiGroups: [kubevirt.io], apiVersions: [v1], resources: [virtualmachines], operations: [CREATE]}]
      matchConditions:
        - {name: unpinned, expression: "!object.spec.template.spec.domain.cpu.?dedicatedCpuPlacement.orValue(false)"}
      mutations:
        - patchType: JSONPatch
          jsonPatch:
            expression: >-
              object.spec.template.spec.domain.resources.limits.transformList(name, limit, JSONPatch{
              op: 'add', path: '/spec/template/spec/domain/resources/requests/' + name,
              value: name == 'cpu' ? string(quantity(limit).asInteger() * 100) + 'm' :
              string(quantity(limit).asInteger() * 100 / 150 / 1048576) + 'Mi'})
  - apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicyBinding
    metadata: {name: overcommit}
    spec: {policyName: overcommit}
# package/upgrade/upgrade_node.sh evicts nothing, and waits until the host has no VMI.
drain: [cordon HOST, "taint node HOST kubevirt.io/drain=draining:NoSchedule"]
undrain: [taint node HOST kubevirt.io/drain-, uncordon HOST]
