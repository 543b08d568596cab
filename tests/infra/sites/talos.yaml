# Talos with kube-vip and its allocator, at a site that reserves every host for VMs.
platform: Talos
osImage: Talos (v1.13.0)
# kube-vip v1.2.3, pkg/endpoints/endpoints.go
addressNeedsBackend: true
patches:
  nodes: {spec: {taints: [{key: example.com/vms, effect: NoSchedule}]}}
  cdi cdi: {spec: {workload: {tolerations: [{key: example.com/vms, operator: Exists}]}}}
objects:
  # As the allocator leaves a Service: kube-vip-cloud-provider at d3522c6, pkg/provider/loadBalancer.go
  - apiVersion: v1
    kind: Service
    metadata:
      name: ingress
      namespace: kube-system
      labels: {implementation: kube-vip}
      annotations: {kube-vip.io/loadbalancerIPs: 10.79.0.250, kube-vip.io/allow-reconcile-without-endpoints: "true"}
    spec: {type: LoadBalancer, ports: [{port: 443}]}
# siderolabs/talos v1.13.0, cmd/talosctl/pkg/talos/nodedrain/nodedrain.go
drain: [drain HOST --ignore-daemonsets --delete-emptydir-data --timeout=5m]
undrain: [uncordon HOST]
