# `healthy` passes every check. A case replaces some of its resources, with objects or with an HTTP
# status code, and lists every finding that is not a pass: the status, then parts of message or fix.
healthy:
  version: v1.34.2+k3s1
  kubevirts:
    - spec: {configuration: {developerConfiguration: {featureGates: [CPUManager, DeclarativeHotplugVolumes]}}}
      status: &deployed {phase: Deployed, observedKubeVirtVersion: v1.8.4}
  cdis: [{status: &cdi {phase: Deployed, observedVersion: v1.65.0}}]
  deployments: [{status: {availableReplicas: 1}}]
  nodes:
    - &host
      metadata: {name: host, labels: {kubevirt.io/schedulable: "true", kubevirt.io/cpumanager: "true"}}
      spec: {podCIDRs: [10.244.0.0/24]}
      status: {conditions: &ready [{type: Ready, status: "True"}], allocatable: {devices.kubevirt.io/kvm: 1k}}
    - *host
    - *host
  storageclasses:
    - &standard
      metadata: {name: standard, annotations: &default {storageclass.kubernetes.io/is-default-class: "true"}}
  storageprofiles:
    - metadata: {name: standard}
      status: {claimPropertySets: [{accessModes: [ReadWriteOnce], volumeMode: Filesystem}]}
    - metadata: {name: ceph}
      status: {claimPropertySets: [{accessModes: [ReadWriteMany], volumeMode: Block}]}
  daemonsets: [{metadata: {name: kube-flannel-ds}}]
  configmaps: []
  apis: {groups: [&fencer {name: remediation.medik8s.io, versions: []}]}
  volumesnapshotclasses: [{metadata: {name: standard, annotations: {snapshot.storage.kubernetes.io/is-default-class: "true"}}}]
  services: [&served {status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}]
  namespaces: [{metadata: {name: tenant-a, labels: {guestcluster.dev/guests: "true"}}}]

cases:
  healthy: {}
  no fencer:
    given: {apis: {groups: []}}
    expect: {fencing: [warn, NodeHealthCheck]}
  k0s with its own kubelet directory:
    args: [--shared-cpu]
    given:
      version: v1.34.2+k0s
      nodes: &unpinned [&bare {<<: *host, metadata: {name: host, labels: {kubevirt.io/schedulable: "true"}}}, *bare, *bare]
      virtualmachineinstances: [{status: {phase: Scheduled}}]
    expect: {kubelet-directory: [fail, --kubelet-root-dir]}
  k0s that runs a VM:
    args: [--shared-cpu]
    given: {version: v1.34.2+k0s, nodes: *unpinned, virtualmachineinstances: [{status: {phase: Running}}]}
  Deckhouse:
    given:
      kubevirts: 404
      apis: {groups: [*fencer, {name: internal.virtualization.deckhouse.io, versions: []}]}
    expect: {kubevirt: [fail, to itself, untested], disk-expansion: [unknown], volume-hotplug: [warn]}
  LINSTOR without DRBD:
    args: [--storage-class=ceph]
    given:
      storageclasses: [{metadata: {name: ceph}, provisioner: linstor.csi.linbit.com, parameters: {layerList: storage}}]
    expect: {storage-profile: [warn, ReadWriteOnce], block-devices: [unknown, nonroot-devices], snapshot-class: [warn]}
  old Kubernetes:
    given: {version: v1.32.9-eks-1}
    expect: {kubernetes: [fail, v1.33 or later]}
  oldest Kubernetes:
    given: {version: v1.33.4}
    expect: {platform: [pass, none]}
  nothing installed:
    given: {kubevirts: 404, cdis: 404, storageprofiles: 404, deployments: [], nodes: [{<<: *host, metadata: {name: plain}}]}
    expect:
      kubevirt: [fail, install KubeVirt]
      cdi: [fail, install CDI]
      operator: [warn, install.yaml, "--set-json 'replicas=1'"]
      hosts: [fail, virt-handler]
      cpu-manager: [unknown]
      storage-profile: [unknown, CDI is running]
      block-devices: [unknown]
      disk-expansion: [unknown]
      volume-hotplug: [warn]
  old KubeVirt:
    given: {kubevirts: [{status: {phase: Deployed, observedKubeVirtVersion: v1.5.3}}]}
    expect: {kubevirt: [fail, v1.5.3 is too old], disk-expansion: [fail], volume-hotplug: [warn]}
  a platform's older KubeVirt:
    given:
      kubevirts:
        - spec: {configuration: {developerConfiguration: {featureGates: [ExpandDisks]}}}
          status: {phase: Deployed, observedKubeVirtVersion: 1.7.4-150700.3.24.2}
    expect: {kubevirt: [warn, untested], volume-hotplug: [warn]}
  a migration network:
    given:
      kubevirts: &migrating
        - metadata: {namespace: kubevirt}
          spec: {configuration: {migrations: {network: fast, parallelOutboundMigrationsPerNode: 4}}}
          status: *deployed
      fast: {metadata: {name: fast}}
    expect: {migrations: [pass, 4 at a time, 5 in all, kubevirt/fast], volume-hotplug: [warn]}
  its attachment is missing:
    given: {kubevirts: *migrating, fast: 404}
    expect: {migrations: [fail, kubevirt/fast], volume-hotplug: [warn]}
  KubeVirt updates its VMs:
    given: {kubevirts: [{spec: {workloadUpdateStrategy: {workloadUpdateMethods: [LiveMigrate, Evict]}}, status: *deployed}]}
    expect: {vm-updates: [warn, maintenance window, several etcd members], volume-hotplug: [warn]}
  KubeVirt release candidate:
    given: {kubevirts: [{status: {phase: Deployed, observedKubeVirtVersion: v1.9.0-rc.2}}]}
  newer KubeVirt:
    given: {kubevirts: [{status: {phase: Deployed, observedKubeVirtVersion: v1.10.0}}]}
    expect: {kubevirt: [warn, v1.10.0 is untested]}
  KubeVirt reports a digest:
    given: {kubevirts: [{status: {phase: Deployed, observedKubeVirtVersion: "sha256:12ab"}}]}
    expect: {kubevirt: [unknown, "sha256:12ab"]}
  KubeVirt never finished deploying:
    given: {kubevirts: [{status: {phase: Deploying}}]}
    expect: {kubevirt: [fail, Deploying, describe kubevirt]}
  CDI is upgrading:
    given: {cdis: [{status: {phase: Upgrading, observedVersion: v1.65.0}}]}
    expect: {cdi: [warn, Upgrading]}
  CDI without checksums:
    given: {cdis: [{status: {phase: Deployed, observedVersion: v1.64.0}}]}
    expect: {cdi: [warn, image.http, v1.65]}
  operator is down:
    given: {deployments: [{metadata: {name: operator, namespace: system}}]}
    expect: {operator: [fail, system/operator]}

  cordoned, tainted and NotReady hosts do not count:
    given:
      nodes:
        - *host
        - {<<: *host, spec: {podCIDRs: [10.244.1.0/24], unschedulable: true}}
        - {<<: *host, spec: {podCIDRs: [10.244.2.0/24], taints: [{key: a, effect: NoSchedule}]}}
        - {<<: *host, status: {allocatable: {devices.kubevirt.io/kvm: 1k}}}
    expect: {hosts: [warn, "VMs: 1;", "profile: Lab"]}
  every host is tainted:
    given:
      nodes: &all-tainted [&tainted {<<: *host, spec: {podCIDRs: [10.244.0.0/24], taints: [{key: vms, value: only, effect: NoSchedule}]}}, *tainted, *tainted]
    expect:
      hosts: [warn]
      taints: [fail, --toleration=vms, 'helperPods.tolerations=[{"key":"vms"', "'tolerations=", CDI object]
  every host is being drained:
    given: {nodes: [{<<: *host, spec: {podCIDRs: [10.244.0.0/24], taints: [{key: kubevirt.io/drain, effect: NoSchedule}]}}]}
    expect: {hosts: [warn], taints: [warn, return a host to service]}
  and that is tolerated:
    args: ["--toleration=vms=only:NoSchedule"]
    given:
      nodes: *all-tainted
      cdis: [{spec: {workload: {tolerations: [{operator: Exists}]}}, status: *cdi}]
      deployments:
        - spec: {template: {spec: {containers: [{args: ['--helper-pods={"tolerations":[{"key":"vms","value":"only"}]}']}]}}}
          status: {availableReplicas: 2}
  no KVM:
    given: {nodes: [&no-kvm {<<: *host, status: {conditions: *ready, allocatable: {devices.kubevirt.io/kvm: "0"}}}]}
    expect: {hosts: [fail, /dev/kvm]}
  emulation:
    given:
      nodes: [*no-kvm]
      kubevirts: [{spec: {configuration: {developerConfiguration: {useEmulation: true}}}, status: *deployed}]
    expect: {hosts: [warn, emulated], volume-hotplug: [warn]}
  emulation on a KubeVirt that insists on KVM:
    given:
      nodes: [*no-kvm]
      kubevirts: [{spec: {configuration: {developerConfiguration: {useEmulation: true}}}, status: &first {phase: Deployed, observedKubeVirtVersion: v1.8.0}}]
    expect: {hosts: [fail, despite useEmulation, v1.8.4], disk-expansion: [fail], volume-hotplug: [warn]}
  early KubeVirt v1.8 on an older Kubernetes:
    given: {kubevirts: [{status: *first}]}
    expect: {disk-expansion: [fail], volume-hotplug: [warn]}
  early KubeVirt v1.8 on Kubernetes v1.36:
    given: {version: v1.36.3, kubevirts: [{status: {phase: Deployed, observedKubeVirtVersion: v1.8.3}}]}
    expect: {kubevirt: [fail, containerDisks, v1.8.4], volume-hotplug: [warn]}
  KubeVirt v1.8.4 on Kubernetes v1.36:
    given: {version: v1.36.3}
  the bridge binding is forbidden:
    given: {kubevirts: [{spec: {configuration: {network: {permitBridgeInterfaceOnPodNetwork: false}}}, status: *deployed}]}
    expect: {kubevirt: [fail, permitBridgeInterfaceOnPodNetwork, Masquerade], volume-hotplug: [warn]}
  no tun device:
    given: {nodes: [{<<: *host, status: {conditions: *ready, allocatable: {devices.kubevirt.io/kvm: 1k, devices.kubevirt.io/tun: "0"}}}]}
    expect: {hosts: [fail, kernel module tun]}
  no vhost-net device:
    given: {nodes: [{<<: *host, status: {conditions: *ready, allocatable: {devices.kubevirt.io/kvm: 1k, devices.kubevirt.io/vhost-net: "0"}}}]}
    expect: {hosts: [fail, vhost_net]}
  no CPU manager:
    given:
      nodes: &all-shared
        - &shared {<<: *host, metadata: {name: shared, labels: {kubevirt.io/schedulable: "true", kubevirt.io/cpumanager: "false"}}}
        - *shared
        - *shared
    expect: {cpu-manager: [fail, "fix: set `cpuManagerPolicy: static`", "machine.dedicatedCPU: false"]}
  only the former CPU manager label:
    given: {nodes: [*host, *host, {<<: *host, metadata: {name: old, labels: {kubevirt.io/schedulable: "true", cpumanager: "true"}}}]}
  the former label is stale:
    given:
      nodes: [*host, *host, {<<: *host, metadata: {name: stale, labels: {kubevirt.io/schedulable: "true", kubevirt.io/cpumanager: "false", cpumanager: "true"}}}]
    expect: {cpu-manager: [warn, stale]}
  no CPUManager feature gate:
    given: {nodes: *all-shared, kubevirts: [{status: *deployed}]}
    expect: {cpu-manager: [fail, add CPUManager], volume-hotplug: [warn]}
  hotplug is off:
    given: &no-gates {kubevirts: [{status: *deployed}]}
    expect: {volume-hotplug: [warn, no PersistentVolumes, add DeclarativeHotplugVolumes]}
  hotplug is off and needed:
    args: [--volumes]
    given: *no-gates
    expect: {volume-hotplug: [fail, add DeclarativeHotplugVolumes]}
  the older hotplug gate is on:
    args: [--volumes]
    given: {kubevirts: [{spec: {configuration: {developerConfiguration: {featureGates: [HotplugVolumes]}}}, status: *deployed}]}
    expect: {volume-hotplug: [pass, hotplug and expand]}
  clones keep the size of their image:
    given: &v181 {kubevirts: [{spec: {configuration: {developerConfiguration: {featureGates: [HotplugVolumes]}}}, status: &gated {phase: Deployed, observedKubeVirtVersion: v1.8.1}}]}
    expect: {disk-expansion: [fail, add ExpandDisks], volume-hotplug: [pass, ExpandDisks]}
  Block clones need no expansion:
    given: {<<: *v181, storageclasses: [{metadata: {name: ceph, annotations: *default}}]}
    expect: {block-devices: [unknown]}
  the expansion gate is on:
    given: {kubevirts: [{spec: {configuration: {developerConfiguration: {featureGates: [ExpandDisks]}}}, status: *gated}]}
    expect: {volume-hotplug: [warn]}
  expansion needs no gate:
    given: {kubevirts: [{status: {phase: Deployed, observedKubeVirtVersion: v1.8.2}}]}
    expect: {volume-hotplug: [warn]}
  hotplug is on by default:
    args: [--volumes]
    given: {kubevirts: [{status: &v19 {phase: Deployed, observedKubeVirtVersion: v1.9.0}}]}
    expect: {volume-hotplug: [pass, hotplug and expand]}
  no snapshot class:
    given: {volumesnapshotclasses: []}
    expect: {snapshot-class: [warn, backups leave out]}
  two snapshot classes and no default:
    given:
      kubevirts: [{status: *v19}]
      storageclasses: [{<<: *standard, provisioner: own}]
      volumesnapshotclasses:
        - {metadata: {name: backup}, driver: own}
        - {metadata: {name: snapshot}, driver: own}
        - {metadata: {name: other, annotations: {snapshot.storage.kubernetes.io/is-default-class: "true"}}, driver: other}
    expect: {snapshot-class: [warn, "backup, snapshot is the default"]}
  hotplug was turned off:
    args: [--volumes]
    given: {kubevirts: [{spec: {configuration: {developerConfiguration: {disabledFeatureGates: [DeclarativeHotplugVolumes]}}}, status: *v19}]}
    expect: {volume-hotplug: [fail]}
  shared CPUs:
    args: [--shared-cpu]
    given: {nodes: *all-shared}
  CPU manager on some hosts:
    given: {nodes: [*host, *shared, *shared, *shared, *shared, *shared, *shared, *shared]}
    expect: {cpu-manager: [warn, shared and 2 more]}

  no StorageClass:
    given: {storageclasses: []}
    expect: &no-class {storage-class: [fail, provisioner], storage-profile: [unknown], block-devices: [unknown], snapshot-class: [warn]}
  no default class:
    given: {storageclasses: [{metadata: {name: standard}}]}
    expect: {<<: *no-class, storage-class: [fail, among standard, is-default-virt-class=true]}
  requested class:
    args: [--storage-class=standard]
    given: {storageclasses: [{metadata: {name: standard}}]}
  requested class is missing:
    args: [--storage-class=fast]
    expect: {<<: *no-class, storage-class: [fail, fast does not exist, standard]}
  default virt class wins, and uses Block volumes:
    given:
      storageclasses:
        - metadata: {name: standard, annotations: *default, creationTimestamp: "2026-01-01T00:00:00Z"}
        - metadata: {name: ceph, annotations: {storageclass.kubevirt.io/is-default-virt-class: "true"}}
    expect: {block-devices: [unknown, ceph, device_ownership_from_security_context]}
  newest default class wins:
    given:
      storageclasses:
        - metadata: {name: ceph, annotations: *default, creationTimestamp: "2025-01-01T00:00:00Z"}
        - metadata: {name: standard, annotations: *default, creationTimestamp: "2026-01-01T00:00:00Z"}
  empty StorageProfile:
    given: {storageprofiles: [{metadata: {name: standard}, status: {}}]}
    expect: {storage-profile: [warn, falls back to ReadWriteOnce, patch storageprofile standard]}
  CDI ignores WaitForFirstConsumer:
    given: {storageclasses: [&local {<<: *standard, volumeBindingMode: WaitForFirstConsumer}]}
    expect: {storage-class: [warn, HonorWaitForFirstConsumer]}
  CDI honours WaitForFirstConsumer:
    given:
      storageclasses: [*local]
      cdis: [{spec: {config: {featureGates: [HonorWaitForFirstConsumer]}}, status: *cdi}]

  Cilium replaces kube-proxy:
    given: {configmaps: [{data: {ipam: kubernetes, kube-proxy-replacement: "true", bpf-lb-sock: "false"}}]}
    expect: {cni: [fail, socketLB.hostNamespaceOnly=true]}
  Cilium's socket load balancer, with DaemonSets unreadable:
    given: {configmaps: [{data: {ipam: kubernetes, bpf-lb-sock: "true"}}], daemonsets: 403}
    expect: {cni: [fail, socketLB], pod-cidrs: [unknown, daemonsets]}
  Cilium set up for VMs:
    given: {configmaps: [{data: {ipam: kubernetes, kube-proxy-replacement: "true", bpf-lb-sock-hostns-only: "true"}}]}
  Cilium translates each packet for SCTP:
    given: {configmaps: [{data: {ipam: kubernetes, kube-proxy-replacement: "true", enable-sctp: "true"}}]}
  Cilium translates each packet for the Gateway API:
    given: {configmaps: [{data: {ipam: kubernetes, kube-proxy-replacement: "true", enable-envoy-config: "true"}}]}
  Cilium with kube-proxy and its own IPAM:
    given: {configmaps: [{data: {ipam: cluster-pool, kube-proxy-replacement: "false"}}]}
    expect: {pod-cidrs: [warn, Cilium, infra.podCIDRs]}
  Cilium with netkit:
    given: {configmaps: [{data: {ipam: kubernetes, datapath-mode: netkit}}]}
    expect: {cni: [warn, netkit, bpf.datapathMode=veth]}
  ConfigMaps unreadable:
    given: {configmaps: 403}
    expect: {cni: [unknown, may not read configmaps], pod-cidrs: [unknown], isolation: [unknown]}
  kindnet:
    given: {daemonsets: [{metadata: {name: kindnet}}]}
    expect: {cni: [fail, ptp, disableDefaultCNI]}
  Calico:
    given: {daemonsets: &calico [{metadata: {name: calico-node}}]}
    expect: {pod-cidrs: [warn, Calico, infra.podCIDRs]}
  Calico with infra.podCIDRs:
    given:
      daemonsets: *calico
      deployments:
        - spec: {template: {spec: {containers: [{args: [--infra-pod-cidr=192.168.0.0/16]}]}}}
          status: {availableReplicas: 2}
  Calico with the operator unreadable:
    given: {daemonsets: *calico, deployments: 403}
    expect: {operator: [unknown], pod-cidrs: [unknown, deployments]}
  Node without podCIDRs:
    given: {nodes: [*host, *host, {<<: *host, spec: {}}]}
    expect: {pod-cidrs: [warn, no spec.podCIDRs]}
  pending LoadBalancer Service:
    given: {services: [*served, {metadata: {name: ingress}}]}
    expect: {load-balancer: [warn, ingress, NodePort]}
  only a LoadBalancer Service of another class:
    given: {services: [{<<: *served, spec: {loadBalancerClass: example.com/vpn}}]}
    expect: {load-balancer: [unknown, MetalLB, --endpoint-type=NodePort]}
  load balancers use the hosts' addresses:
    given: &on-hosts
      nodes: [*host, *host, {<<: *host, status: {conditions: *ready, allocatable: {devices.kubevirt.io/kvm: 1k}, addresses: [{type: InternalIP, address: 192.0.2.1}]}}]
    expect: {load-balancer: [fail, port 6443, --endpoint-type=NodePort --endpoint-host=192.0.2.1]}
  a NodePort endpoint there:
    args: [--endpoint-type=NodePort, --endpoint-host=192.0.2.1]
    given: *on-hosts
  a free port there:
    args: [--endpoint-port=7443]
    given: *on-hosts
    expect: {load-balancer: [warn, DNS name]}
  Cilium will use the hosts' addresses:
    given: {services: [], configmaps: [{data: {ipam: kubernetes, default-lb-service-ipam: nodeipam}}]}
    expect: {load-balancer: [fail, 'loadBalancers.hostAddresses="Always"']}
  only a Service that asked has an address:
    given: {services: &asked [{<<: *served, metadata: {annotations: {kube-vip.io/loadbalancerIPs: 192.0.2.1}}}]}
    expect: {load-balancer: [unknown, has asked]}
  the same on a platform without an allocator:
    given: &harvester {services: *asked, apis: {groups: [{name: harvesterhci.io, versions: []}]}}
    expect: {load-balancer: [fail, kube-vip.io/loadbalancerIPs=FREE_ADDRESS], platform: [pass, Harvester, HostMaintenance]}
  the guest asks too:
    args: [--endpoint-annotation=kube-vip.io/loadbalancerIPs=192.0.2.2]
    given: *harvester
  it asks for the management address:
    args: [--endpoint-annotation=kube-vip.io/loadbalancerIPs=192.0.2.1]
    given: *harvester
    expect: {load-balancer: [fail, belongs to Service]}
  the placeholder is left:
    args: [--endpoint-annotation=kube-vip.io/loadbalancerIPs=FREE_ADDRESS]
    given: *harvester
    expect: {load-balancer: [fail, no IP address]}

  no guest namespace yet:
    given: {namespaces: []}
    expect: {namespace: [warn, create namespace NAME], primary-network: [unknown]}
  requested namespace is missing:
    args: [--namespace=team]
    given: {team: 404}
    expect: {namespace: [fail, create namespace team], primary-network: [unknown]}
  requested namespace is unlabelled:
    args: [--namespace=team]
    given: {team: {metadata: {name: team}}, namespaces: 403}
    expect: {namespace: [fail, namespace team guestcluster.dev/guests=true]}
  primary user-defined network:
    given:
      namespaces:
        - metadata: {name: blue, labels: {guestcluster.dev/guests: "true", k8s.ovn.org/primary-user-defined-network: ""}}
    expect: {primary-network: [fail, blue, created without the label]}
  restricted namespace:
    given:
      namespaces: &restricted
        - metadata: {name: blue, labels: {guestcluster.dev/guests: "true", pod-security.kubernetes.io/enforce: restricted}}
    expect: {pod-security: [fail, blue, enforce=baseline]}
  restricted namespace with a seccomp profile:
    given:
      namespaces: *restricted
      kubevirts:
        - spec: {configuration: {seccompConfiguration: {virtualMachineInstanceProfile: {customProfile: {runtimeDefaultProfile: true}}}}}
          status: *deployed
    expect: {volume-hotplug: [warn]}
  a platform with policies of its own:
    given: {apis: {groups: [*fencer, {name: cozystack.io, versions: []}]}}
    expect: {isolation: [warn, isolation.enabled=false]}
  a namespace that reaches the API server only by label:
    given: {namespaces: [{metadata: {name: tenant-a, labels: {guestcluster.dev/guests: "true", tenant.cozystack.io/tenant-root: ""}}}]}
    expect: {api-access: [warn, 'helperPods.labels={"policy.cozystack.io/allow-to-apiserver":"true"}']}
