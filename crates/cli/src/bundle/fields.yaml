# The fields that a bundle has. `copy` lists those that are copied whole; any other key selects within a field.
# List no field in which a user can write free text, or that can hold a copy of a spec.
guest:
  metadata: &metadata
    copy: name namespace uid generation resourceVersion creationTimestamp deletionTimestamp finalizers ownerReferences
    labels: {copy: guestcluster.dev/* kubevirt.io* kubernetes.io/* topology.kubernetes.io/* app.kubernetes.io/* cpumanager}
    annotations: {copy: storageclass.* cdi.kubevirt.io/cloneType}
  spec: &spec
    copy: >-
      addons capacityPolicy capacityScope classRef credentials deletion hibernated imageRepository
      kubeadmTimeoutSeconds loadBalancers maintenance maxPerHostPolicy network paused profile repair rolloutAfter
      tenant topology version volumes
    backup: {copy: beforeUpgrade keep rehearsalSchedule schedule suspend volumeSnapshots, destination: {copy: pvc}}
    image: &image {copy: registry pvc dataSource pullMethod}
    restore: &restore {copy: cancel clusterUID id lastOrdinal machine volumes}
    node: &node
      files: {copy: path permissions configMapKeyRef secretKeyRef}
      kubelet: {copy: evictionHard kubeReserved maxPods systemReserved, extraArgs: {}}
      registryMirrors: {copy: registry}
    security: {copy: hardened kubeletCertificates networkPolicies}
    controlPlane:
      copy: certificateValidityPeriod drainTimeoutSeconds encryptionAtRest placement replicas
      apiServer: &component {extraArgs: {}}
      controllerManager: *component
      scheduler: *component
      etcd: *component
      endpoint: {copy: certSANs gateway host loadBalancerClass port sourceRanges type vip, annotations: {}}
      machine: &machine
        copy: >-
          cpu cpuModel cpuOvercommit dataDisks dedicatedCPU etcdDisk firmware hugepages isolateEmulatorThread memory
          networkMultiqueue networks numa priorityClassName rootDisk
      node: *node
    workers:
      copy: autoscaling devices drainTimeoutSeconds maxPerHost name placement replicas rollout size taints
      image: *image
      machine: *machine
      node: *node
  status:
    copy: >-
      addressChange capacity conditions controlPlane credentials endpoint enforced historyUID initialised keepsKubeProxy mtu nodeImages
      nodeImageTime observedGeneration originalUID rejectedWrites resumeBy templateAliases version workers workersSummary
    # A message can quote the add-on's Secret.
    addons: {copy: name phase revision}
    class: {copy: effectiveSince futureRolloutAfter imagesAfter name observedGeneration quota rejection revision, effectiveSpec: *spec}
    revision: {copy: lost replacing since steps waiting}
    restore:
      copy: canRollBack discardedMachines firstMachine message phase replacedMachines restartedMachines version volumes
      request: *restore

objects:
  events:
    apiVersion: v1
    kind: Event
    scope: Namespace
    fields:
      metadata: *metadata
      copy: involvedObject type reason message count series eventTime firstTimestamp lastTimestamp reportingComponent
  backups:
    apiVersion: guestcluster.dev/v1alpha1
    kind: GuestClusterBackup
    scope: Namespace
    fields:
      metadata: *metadata
      copy: spec
      status: {copy: completionTime conditions kubernetesVersion message phase rehearsal result startTime trigger volumes}
  datavolumes:
    apiVersion: cdi.kubevirt.io/v1beta1
    kind: DataVolume
    scope: Namespace
    fields:
      metadata: *metadata
      copy: status
      spec: {copy: storage, source: {copy: pvc blank}}
  resourcequotas:
    apiVersion: v1
    kind: ResourceQuota
    scope: Namespace
    fields:
      metadata: *metadata
      copy: status
  virtualmachines:
    apiVersion: kubevirt.io/v1
    kind: VirtualMachine
    scope: Guest
    fields:
      metadata: *metadata
      spec: {copy: runStrategy}
      status: {copy: conditions printableStatus ready startFailure}
  virtualmachineinstances:
    apiVersion: kubevirt.io/v1
    kind: VirtualMachineInstance
    scope: Guest
    fields:
      metadata: *metadata
      spec: {copy: affinity networks nodeSelector priorityClassName tolerations, domain: {copy: cpu devices memory resources}}
      status: {copy: conditions evacuationNodeName interfaces migrationState nodeName phase* volumeStatus}
  pods:
    apiVersion: v1
    kind: Pod
    scope: Guest
    fields:
      metadata: *metadata
      spec: &pod {copy: nodeName, containers: {copy: name image resources}}
      status: &pod-status
        copy: conditions phase podIPs qosClass reason
        containerStatuses:
          copy: name ready restartCount
          state: &state {copy: running waiting, terminated: {copy: exitCode reason finishedAt}}
          lastState: *state
  persistentvolumeclaims:
    apiVersion: v1
    kind: PersistentVolumeClaim
    scope: Guest
    fields:
      metadata: *metadata
      copy: spec status
  services:
    apiVersion: v1
    kind: Service
    scope: Guest
    fields:
      metadata: *metadata
      copy: spec status
  endpointslices:
    apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
    scope: Guest
    fields:
      metadata: *metadata
      copy: endpoints ports
  networkpolicies:
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    scope: Guest
    fields:
      metadata: *metadata
      copy: spec
  tlsroutes:
    apiVersion: gateway.networking.k8s.io/v1
    kind: TLSRoute
    scope: Guest
    fields:
      metadata: *metadata
      copy: spec status
  operator:
    apiVersion: v1
    kind: Pod
    scope: Operator
    fields:
      metadata: *metadata
      spec: *pod
      status: *pod-status
  hosts:
    apiVersion: v1
    kind: Node
    scope: Cluster
    fields:
      metadata: *metadata
      spec: {copy: podCIDRs taints unschedulable}
      status:
        copy: allocatable conditions
        nodeInfo: {copy: architecture containerRuntimeVersion kernelVersion kubeletVersion osImage}
  hostmaintenances:
    apiVersion: guestcluster.dev/v1alpha1
    kind: HostMaintenance
    scope: Cluster
    fields:
      metadata: *metadata
      spec: {copy: nodeName capacityPolicy forceAfterSeconds}
      status: {copy: phase}
  storageclasses:
    apiVersion: storage.k8s.io/v1
    kind: StorageClass
    scope: Cluster
    fields:
      metadata: *metadata
      copy: provisioner reclaimPolicy volumeBindingMode
  kubevirt:
    apiVersion: kubevirt.io/v1
    kind: KubeVirt
    scope: Cluster
    fields:
      metadata: *metadata
      spec: {configuration: {copy: developerConfiguration migrations network seccompConfiguration}}
      status: {copy: phase observedKubeVirtVersion}
  cdi:
    apiVersion: cdi.kubevirt.io/v1beta1
    kind: CDI
    scope: Cluster
    fields:
      metadata: *metadata
      status: {copy: phase observedVersion}
