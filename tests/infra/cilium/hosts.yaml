# The default tunnel, kube-proxy replacement, and what prepare-hosts.md asks for.
kubeProxyReplacement: true
socketLB: {hostNamespaceOnly: true}
k8sServiceHost: 10.244.0.1
k8sServicePort: 6443
# The router has a route to each host's podCIDR.
ipam: {mode: kubernetes}
hubble: {enabled: false}
image: {repository: registry.local/cilium/cilium}
operator:
  replicas: 1
  image: {repository: registry.local/cilium/operator}
