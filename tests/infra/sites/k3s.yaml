# Paths are in k3s-io/k3s.
platform: k3s
# pkg/cloudprovider/servicelb.go at 0821db5a
allocator: Hosts
patches:
  nodes:
    metadata:
      labels: {kubevirt.io/cpumanager: "false"}
      # pkg/nodeconfig/nodeconfig.go at 0ba4732c
      annotations: {k3s.io/node-args: '["server"]'}
objects:
  - apiVersion: v1
    kind: Service
    metadata:
      name: traefik
      namespace: kube-system
    spec: {type: LoadBalancer, ports: [{port: 443}]}
drain: [drain HOST --ignore-daemonsets --delete-emptydir-data --timeout=4m]
undrain: [uncordon HOST]
