# Written by `cargo xtask gen` from crates/api; do not edit.
{{- if .Values.crds.install }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: guestclusters.guestcluster.dev
spec:
  group: guestcluster.dev
  names:
    categories:
    - guestcluster
    kind: GuestCluster
    plural: guestclusters
    shortNames:
    - gc
    singular: guestcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .spec.version
      name: Version
      type: string
    - jsonPath: .status.controlPlane.summary
      name: Control Plane
      type: string
    - jsonPath: .status.workersSummary
      name: Workers
      type: string
    - jsonPath: .status.endpoint
      name: Endpoint
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A Kubernetes cluster made of KubeVirt virtual machines.
        properties:
          spec:
            description: A Kubernetes cluster made of KubeVirt virtual machines.
            properties:
              addons:
                default:
                  cni: Flannel
                description: What is applied into the guest and kept there.
                properties:
                  cni:
                    default: Flannel
                    description: "The guest's pod network: `Flannel` (VXLAN), or `None` to bring your own."
                    enum:
                    - Flannel
                    - None
                    type: string
                  flannelImage:
                    description: A copy of flannel's image in a registry of your own. A change is applied in place.
                    maxLength: 500
                    nullable: true
                    pattern: ^[-A-Za-z0-9._:/@]+$
                    type: string
                type: object
              capacityPolicy:
                default: Warn
                description: "What follows if the loss of a host would leave machines without a host: `Enforce`, no machine\nis added that would make it so; `Warn`, it is added and the condition `CapacityAvailable`\ntells; or `Ignore`. Machines that exist are never touched because of it."
                enum:
                - Enforce
                - Warn
                - Ignore
                type: string
              capacityScope:
                default: Host
                description: "Whose loss `capacityPolicy` is about: `Host`, that of any one host; or `Zone`, that of all hosts\nwith one value of the label `topology.kubernetes.io/zone` as well."
                enum:
                - Host
                - Zone
                type: string
              controlPlane:
                default:
                  apiServer: {}
                  certificateValidityPeriod: 8760h
                  controllerManager: {}
                  drainTimeoutSeconds: 0
                  endpoint:
                    port: 6443
                    type: LoadBalancer
                  etcd: {}
                  machine:
                    cpu: 4
                    isolateEmulatorThread: false
                    memory: 8Gi
                    rootDisk:
                      size: 20Gi
                  placement: {}
                  scheduler: {}
                description: The machines that run the guest's API servers and etcd.
                properties:
                  apiServer:
                    default: {}
                    description: Extra arguments of kube-apiserver.
                    properties:
                      extraArgs:
                        additionalProperties:
                          type: string
                        description: Arguments by name, without leading dashes.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: "arguments are written without leading dashes: v, not --v"
                          rule: "!self.exists(k, k.startsWith('-'))"
                    type: object
                    x-kubernetes-validations:
                    - message: "the operator sets addresses, port and ranges of the API server: leave these arguments out"
                      rule: "!has(self.extraArgs) || !self.extraArgs.exists(k, k in ['advertise-address', 'bind-address', 'etcd-servers', 'secure-port', 'service-cluster-ip-range'])"
                  audit:
                    description: Audit logging to `/var/log/kubernetes/audit/audit.log` on each control-plane machine.
                    nullable: true
                    properties:
                      policy:
                        description: An `audit.k8s.io/v1` Policy. `apiVersion` and `kind` may be omitted.
                        properties:
                          omitStages:
                            description: Stages for which no event is logged.
                            items:
                              enum:
                              - RequestReceived
                              - ResponseStarted
                              - ResponseComplete
                              - Panic
                              type: string
                            type: array
                          rules:
                            description: Audit rules. The first match applies.
                            items:
                              properties:
                                level:
                                  description: How much of a matching request is logged.
                                  enum:
                                  - None
                                  - Metadata
                                  - Request
                                  - RequestResponse
                                  type: string
                                omitStages:
                                  description: Stages for which no event is logged.
                                  items:
                                    enum:
                                    - RequestReceived
                                    - ResponseStarted
                                    - ResponseComplete
                                    - Panic
                                    type: string
                                  type: array
                              required:
                              - level
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            minItems: 1
                            type: array
                        required:
                        - rules
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    required:
                    - policy
                    type: object
                  certificateValidityPeriod:
                    default: 8760h
                    description: "How long the certificates of a machine live, in hours or minutes such as `8760h` (kubeadm's\n`certificateValidityPeriod`). A machine is replaced when a third of that is left."
                    maxLength: 10
                    type: string
                    x-kubernetes-validations:
                    - message: certificateValidityPeriod must be hours or minutes up to ten years, written like 8760h
                      rule: self.matches('^[1-9][0-9]*[hm]$') && duration(self) >= duration('2m') && duration(self) <= duration('87600h')
                  controllerManager:
                    default: {}
                    description: Extra arguments of kube-controller-manager.
                    properties:
                      extraArgs:
                        additionalProperties:
                          type: string
                        description: Arguments by name, without leading dashes.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: "arguments are written without leading dashes: v, not --v"
                          rule: "!self.exists(k, k.startsWith('-'))"
                    type: object
                    x-kubernetes-validations:
                    - message: "the controller manager has its ranges from spec.network: leave these arguments out"
                      rule: "!has(self.extraArgs) || !self.extraArgs.exists(k, k in ['allocate-node-cidrs', 'cluster-cidr', 'service-cluster-ip-range'])"
                  drainTimeoutSeconds:
                    default: 0
                    description: "How long the drain of a machine may wait for Pods to go, in seconds; 0 waits as long as their\nPodDisruptionBudgets ask."
                    format: int32
                    maximum: 86400.0
                    minimum: 0.0
                    type: integer
                  encryptionAtRest:
                    description: "Encrypt the guest's Secrets in etcd with a generated key, which is stored in the Secret\n`<cluster>-encryption`. Immutable."
                    type: boolean
                  endpoint:
                    default:
                      port: 6443
                      type: LoadBalancer
                    description: How the guest's API is reached.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations of the Service, for the load balancer.
                        type: object
                      certSANs:
                        description: "More names and addresses for the API server's certificate. A new one comes with new\ncontrol-plane machines, one after another; one that is removed goes when they are next replaced."
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-validations:
                        - message: certSANs must be IP addresses or DNS names in small letters, such as api.example.com or *.example.com
                          rule: self.all(n, isIP(n) || (n.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$') && !n.matches('^[0-9.]*$')))
                      host:
                        description: "Name or address under which clients reach it: needed for External and NodePort; for\nLoadBalancer a DNS name of yours that points to it. It may change, if clients and machines reach\nthe guest's API under the new one as under the old one until every machine has been replaced."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint.host must be an IP address or a DNS name, without scheme and port
                          rule: isIP(self) || (self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$') && !self.matches('^[0-9.]*$'))
                      loadBalancerClass:
                        description: "`loadBalancerClass` of the Service."
                        maxLength: 316
                        minLength: 1
                        nullable: true
                        type: string
                      port:
                        default: 6443
                        description: Port under which clients reach it.
                        format: int32
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                      sourceRanges:
                        description: "`loadBalancerSourceRanges` of the Service: who may reach the API. The operator adds the\ninfrastructure's pod CIDRs, because the guest's machines use the endpoint too."
                        items:
                          maxLength: 43
                          type: string
                        maxItems: 64
                        nullable: true
                        type: array
                        x-kubernetes-validations:
                        - message: sourceRanges must be ranges such as 203.0.113.0/24
                          rule: self.all(r, isCIDR(r))
                      type:
                        default: LoadBalancer
                        description: "`LoadBalancer`, `NodePort`, `ClusterIP`, or `External` for a host and port of your own that\nforward to the Service `<cluster>-api`."
                        enum:
                        - LoadBalancer
                        - NodePort
                        - ClusterIP
                        - External
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: "endpoint of type External or NodePort needs host: the name or address under which clients reach it"
                      rule: "!(self.type in ['External', 'NodePort']) || has(self.host)"
                    - message: endpoint of type External needs the port on which clients reach it
                      rule: self.type != 'External' || self.port > 0
                    - message: "endpoint of type NodePort: port must lie in 30000-32767, or be left out to have one allocated"
                      rule: self.type != 'NodePort' || self.port == 6443 || (self.port >= 30000 && self.port <= 32767)
                    - message: "loadBalancerClass and sourceRanges belong to an endpoint of type LoadBalancer: remove them or change the type"
                      rule: self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) && !has(self.sourceRanges))
                    - message: "type and port of the endpoint cannot be changed, since they are part of kubeconfigs of machines and people: change host, or create a new cluster"
                      rule: self.type == oldSelf.type && self.port == oldSelf.port
                    - message: "loadBalancerClass cannot be changed, since that of a Service cannot: create a new cluster"
                      rule: "has(self.loadBalancerClass) ? (has(oldSelf.loadBalancerClass) && self.loadBalancerClass == oldSelf.loadBalancerClass) : !has(oldSelf.loadBalancerClass)"
                  etcd:
                    default: {}
                    description: Extra arguments of etcd.
                    properties:
                      extraArgs:
                        additionalProperties:
                          type: string
                        description: Arguments by name, without leading dashes.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: "arguments are written without leading dashes: v, not --v"
                          rule: "!self.exists(k, k.startsWith('-'))"
                    type: object
                    x-kubernetes-validations:
                    - message: "the operator sets etcd's addresses, name, data folder and how peers know each other so that members survive a restart: leave these arguments out"
                      rule: "!has(self.extraArgs) || !self.extraArgs.exists(k, k in ['client-cert-auth', 'peer-client-cert-auth', 'listen-client-urls', 'listen-peer-urls', 'advertise-client-urls', 'initial-advertise-peer-urls', 'initial-cluster', 'initial-cluster-state', 'name', 'data-dir', 'peer-skip-client-san-verification', 'peer-client-cert-file', 'peer-client-key-file'])"
                  machine:
                    default:
                      cpu: 4
                      isolateEmulatorThread: false
                      memory: 8Gi
                      rootDisk:
                        size: 20Gi
                    description: Size and disks of each machine.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 4096
                          type: string
                        description: Extra annotations on the VM, the VMI and the launcher Pod.
                        maxProperties: 32
                        type: object
                      cpu:
                        default: 4
                        description: Number of vCPUs, as `4` or `"4"`.
                        nullable: false
                        pattern: ^[0-9]{1,3}$
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: cpu must be a whole number from 1 to 256
                          rule: int(self) >= 1 && int(self) <= 256
                      cpuModel:
                        description: "`host-passthrough`, `host-model` or a libvirt model such as `EPYC-Rome`. Default: KubeVirt's."
                        maxLength: 63
                        nullable: true
                        pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        type: string
                      cpuOvercommit:
                        description: "vCPUs per requested host CPU: with 4, a machine of 8 vCPUs requests 2 CPUs. Workers only; needs\n`dedicatedCPU: false`."
                        format: double
                        maximum: 32.0
                        minimum: 1.0
                        nullable: true
                        type: number
                      dataDisks:
                        description: Extra blank disks, attached unformatted. They are deleted when their machine is replaced.
                        items:
                          description: An extra blank disk.
                          properties:
                            accessMode:
                              description: "Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty."
                              enum:
                              - ReadWriteOnce
                              - ReadWriteMany
                              nullable: true
                              type: string
                            name:
                              description: Name and serial of the disk. The guest finds it at `/dev/disk/by-id/virtio-<name>`.
                              maxLength: 20
                              pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                              type: string
                            size:
                              default: 20Gi
                              description: Size, such as `20Gi`.
                              maxLength: 20
                              type: string
                              x-kubernetes-validations:
                              - message: size must be a quantity of at least 1Gi, written like 20Gi
                                rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0
                            storageClassName:
                              description: "StorageClass; default: the cluster's default class."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            volumeMode:
                              description: "Volume mode of the PVC. Default: what CDI's StorageProfile of the class says."
                              enum:
                              - Filesystem
                              - Block
                              nullable: true
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                        x-kubernetes-validations:
                        - message: "the disk name etcd is reserved for etcdDisk: choose another name"
                          rule: self.all(d, d.name != 'etcd')
                      dedicatedCPU:
                        description: "Pin each vCPU to a host CPU (the default). Set to false on hosts without the static CPU manager;\nthe launcher Pod stays Guaranteed unless `cpuOvercommit` is set."
                        type: boolean
                      etcdDisk:
                        description: "A disk of its own for etcd; default: on the root disk."
                        nullable: true
                        properties:
                          accessMode:
                            description: "Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty."
                            enum:
                            - ReadWriteOnce
                            - ReadWriteMany
                            nullable: true
                            type: string
                          size:
                            default: 20Gi
                            description: Size, such as `20Gi`.
                            maxLength: 20
                            type: string
                            x-kubernetes-validations:
                            - message: size must be a quantity of at least 1Gi, written like 20Gi
                              rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0
                          storageClassName:
                            description: "StorageClass; default: the cluster's default class."
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          volumeMode:
                            description: "Volume mode of the PVC. Default: what CDI's StorageProfile of the class says."
                            enum:
                            - Filesystem
                            - Block
                            nullable: true
                            type: string
                        type: object
                      firmware:
                        description: "`BIOS` (the default), or `EFI` without Secure Boot."
                        enum:
                        - BIOS
                        - EFI
                        type: string
                      hugepages:
                        description: "Back the memory with huge pages of this size: `2Mi` or `1Gi`."
                        maxLength: 3
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: hugepages must be 2Mi or 1Gi
                          rule: self in ['2Mi', '1Gi']
                      isolateEmulatorThread:
                        default: false
                        description: One more pinned CPU for the hypervisor's own thread.
                        type: boolean
                      labels:
                        additionalProperties:
                          type: string
                        description: Extra labels on the VM, the VMI and the launcher Pod.
                        maxProperties: 32
                        type: object
                      memory:
                        default: 8Gi
                        description: Memory, such as `8Gi`.
                        maxLength: 20
                        type: string
                        x-kubernetes-validations:
                        - message: memory must be a quantity from 1Gi to 4Ti, written like 8Gi
                          rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0 && quantity(self).compareTo(quantity('4Ti')) <= 0
                      networkMultiqueue:
                        description: Give the network interface one queue per vCPU.
                        type: boolean
                      numa:
                        description: How a machine sees its host's memory nodes.
                        enum:
                        - Passthrough
                        nullable: true
                        type: string
                      priorityClassName:
                        description: PriorityClass of the machine's launcher Pod.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      rootDisk:
                        default:
                          size: 20Gi
                        description: The disk that the image is cloned to.
                        properties:
                          accessMode:
                            description: "Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty."
                            enum:
                            - ReadWriteOnce
                            - ReadWriteMany
                            nullable: true
                            type: string
                          size:
                            default: 20Gi
                            description: Size, such as `20Gi`.
                            maxLength: 20
                            type: string
                            x-kubernetes-validations:
                            - message: size must be a quantity of at least 1Gi, written like 20Gi
                              rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0
                          storageClassName:
                            description: "StorageClass; default: the cluster's default class."
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          volumeMode:
                            description: "Volume mode of the PVC. Default: what CDI's StorageProfile of the class says."
                            enum:
                            - Filesystem
                            - Block
                            nullable: true
                            type: string
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: "numa needs hugepages as well: set hugepages to 2Mi or 1Gi"
                      rule: "!has(self.numa) || has(self.hugepages)"
                    - message: "numa and isolateEmulatorThread need dedicated CPUs: remove them, or remove dedicatedCPU: false"
                      rule: "!has(self.dedicatedCPU) || self.dedicatedCPU || !(has(self.numa) || self.isolateEmulatorThread)"
                    - message: "dedicated CPUs cannot be overcommitted: set dedicatedCPU: false, or remove cpuOvercommit"
                      rule: "!has(self.cpuOvercommit) || (has(self.dedicatedCPU) && !self.dedicatedCPU)"
                    - message: "the machine is too small for kubeadm: give a control plane at least 2 CPUs and 2Gi of memory"
                      rule: int(self.cpu) >= 2 && (!isQuantity(self.memory) || quantity(self.memory).compareTo(quantity('1750Mi')) >= 0)
                    - message: "control-plane machines are always Guaranteed: remove cpuOvercommit"
                      rule: "!has(self.cpuOvercommit)"
                  node:
                    description: Node settings for control-plane machines, merged over `spec.node`.
                    properties:
                      files:
                        description: Files to write before any command runs.
                        items:
                          description: A file on each node.
                          properties:
                            configMapKeyRef:
                              description: Content from a ConfigMap's `data` or `binaryData`.
                              nullable: true
                              properties:
                                key:
                                  description: The key.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                name:
                                  description: Name of the object. It must have the label `guestcluster.dev/node-files=true`.
                                  maxLength: 253
                                  minLength: 1
                                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                  type: string
                              required:
                              - key
                              - name
                              type: object
                            content:
                              description: Inline content.
                              nullable: true
                              type: string
                            path:
                              description: Absolute path.
                              maxLength: 1024
                              pattern: ^(/[^/]+)+$
                              type: string
                            permissions:
                              description: "Octal mode, quoted. Default: `\"0600\"` for content from a Secret, otherwise `\"0644\"`."
                              nullable: true
                              pattern: ^[0-7]{3,4}$
                              type: string
                            secretKeyRef:
                              description: Content from a Secret.
                              nullable: true
                              properties:
                                key:
                                  description: The key.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                name:
                                  description: Name of the object. It must have the label `guestcluster.dev/node-files=true`.
                                  maxLength: 253
                                  minLength: 1
                                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                  type: string
                              required:
                              - key
                              - name
                              type: object
                          required:
                          - path
                          type: object
                          x-kubernetes-validations:
                          - message: a file needs exactly one of content, secretKeyRef and configMapKeyRef
                            rule: "(has(self.content) ? 1 : 0) + (has(self.secretKeyRef) ? 1 : 0) + (has(self.configMapKeyRef) ? 1 : 0) == 1"
                        maxItems: 64
                        type: array
                      kubelet:
                        description: Kubelet settings.
                        properties:
                          evictionHard:
                            additionalProperties:
                              type: string
                            description: "Hard eviction thresholds, such as `memory.available: 500Mi`. Other signals keep their defaults."
                            maxProperties: 8
                            type: object
                          extraArgs:
                            additionalProperties:
                              type: string
                            description: Flags by name, without leading dashes.
                            maxProperties: 64
                            type: object
                          kubeReserved:
                            additionalProperties:
                              type: string
                            description: Resources reserved for Kubernetes daemons. Overrides the computed reservation by key.
                            maxProperties: 4
                            type: object
                          maxPods:
                            description: Maximum number of Pods on a Node. Each Node has a /24 for its Pods.
                            format: int32
                            maximum: 250.0
                            minimum: 10.0
                            nullable: true
                            type: integer
                          systemReserved:
                            additionalProperties:
                              type: string
                            description: Resources reserved for the operating system.
                            maxProperties: 4
                            type: object
                        type: object
                      ntpServers:
                        description: "NTP servers. Default: those of the image."
                        items:
                          maxLength: 253
                          pattern: ^[-A-Za-z0-9.:]+$
                          type: string
                        maxItems: 8
                        type: array
                      postKubeadmCommands:
                        description: "Lines of one `sh -e` script that runs as root after kubeadm. A failure is logged to the serial\nconsole; the Node has joined by then and stays."
                        items:
                          type: string
                        maxItems: 64
                        type: array
                      preKubeadmCommands:
                        description: Lines of one `sh -e` script that runs as root before kubeadm. A failure fails the bootstrap.
                        items:
                          type: string
                        maxItems: 64
                        type: array
                      proxy:
                        description: HTTP proxy for containerd and for the commands.
                        nullable: true
                        properties:
                          httpProxy:
                            description: Proxy URL for HTTP requests.
                            maxLength: 1000
                            nullable: true
                            pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                            type: string
                          httpsProxy:
                            description: Proxy URL for HTTPS requests.
                            maxLength: 1000
                            nullable: true
                            pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                            type: string
                          noProxy:
                            description: "Hosts, domains and CIDRs to reach directly. Loopback and the guest's own endpoint, CIDRs and\nDNS domain are always added."
                            items:
                              maxLength: 253
                              pattern: ^[-A-Za-z0-9._:/*]+$
                              type: string
                            maxItems: 64
                            type: array
                        type: object
                      registryMirrors:
                        description: Mirrors that containerd tries before a registry.
                        items:
                          description: The mirrors of one registry.
                          properties:
                            endpoints:
                              description: URLs of the mirrors, in order. A URL whose path contains `/v2/` is used as the API root.
                              items:
                                maxLength: 1000
                                pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                                type: string
                              maxItems: 8
                              minItems: 1
                              type: array
                            registry:
                              description: Host and optional port of the registry, or `_default` for all registries.
                              maxLength: 253
                              pattern: ^(_default|[a-z0-9][-a-z0-9.]*(:[0-9]+)?)$
                              type: string
                          required:
                          - endpoints
                          - registry
                          type: object
                        maxItems: 32
                        type: array
                      sshAuthorizedKeys:
                        description: "Public keys that may log in as the user `guestcluster`, who has sudo. Without keys the user is\nnot created."
                        items:
                          maxLength: 4096
                          pattern: ^[^\n]*(ssh|ecdsa)-\S+ AAAA[^\n]+\n?$
                          type: string
                        maxItems: 32
                        type: array
                      trustedCAs:
                        description: PEM certificates to add to the operating system's trust store.
                        items:
                          type: string
                        maxItems: 16
                        type: array
                    type: object
                  oidc:
                    description: Authentication with OpenID Connect tokens.
                    nullable: true
                    properties:
                      ca:
                        description: "PEM certificates of the provider's CA. Default: the machine's trust store."
                        maxLength: 65536
                        nullable: true
                        type: string
                      clientID:
                        description: The audience that tokens must have.
                        maxLength: 253
                        minLength: 1
                        type: string
                      groupsClaim:
                        description: Claim with the user's groups.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      groupsPrefix:
                        description: Prefix of group names.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      issuerURL:
                        description: HTTPS URL of the provider, as in the `iss` claim.
                        maxLength: 1000
                        pattern: ^https://[^\s?#@]+$
                        type: string
                      usernameClaim:
                        description: "Claim with the user name. Default: `sub`."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      usernamePrefix:
                        description: Prefix of user names; `-` for none.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - clientID
                    - issuerURL
                    type: object
                  placement:
                    default: {}
                    description: Which hosts may carry them.
                    properties:
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a host must have.
                        type: object
                      tolerations:
                        description: Taints of hosts that are tolerated.
                        items:
                          description: A tolerated taint, as in a Pod.
                          properties:
                            effect:
                              description: Effect; empty means all effects.
                              nullable: true
                              type: string
                            key:
                              description: Key of the taint; empty with operator `Exists` tolerates all.
                              nullable: true
                              type: string
                            operator:
                              description: "`Exists` or `Equal` (default)."
                              nullable: true
                              type: string
                            value:
                              description: Value that must be equal.
                              nullable: true
                              type: string
                          type: object
                        type: array
                    type: object
                  replicas:
                    description: "Number of control-plane machines: 1, 3 or 5, each on a host of its own. Default: 3, or 1 with\n`profile: Lab`."
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: "replicas must be 1, 3 or 5: etcd needs an odd number of members; write 3 to survive the loss of one host, 5 for two"
                      rule: self in [1, 3, 5]
                  scheduler:
                    default: {}
                    description: Extra arguments of kube-scheduler.
                    properties:
                      extraArgs:
                        additionalProperties:
                          type: string
                        description: Arguments by name, without leading dashes.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: "arguments are written without leading dashes: v, not --v"
                          rule: "!self.exists(k, k.startsWith('-'))"
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "encryptionAtRest is immutable, because API servers without the key could not read Secrets during the rollout: create a new cluster"
                  rule: (has(self.encryptionAtRest) && self.encryptionAtRest) == (has(oldSelf.encryptionAtRest) && oldSelf.encryptionAtRest)
              deletion:
                default:
                  disks: Delete
                  protected: false
                description: What deletion may do.
                properties:
                  disks:
                    default: Delete
                    description: What becomes of the machines' disks when the cluster is deleted.
                    enum:
                    - Delete
                    - Retain
                    type: string
                  protected:
                    default: false
                    description: Refuse deletion of the cluster, and of its namespace, until this is false again.
                    type: boolean
                type: object
              image:
                description: Where the machines' root disks come from; imported once per namespace and cloned per machine.
                properties:
                  caConfigMap:
                    description: ConfigMap with the CA certificates of `registry` or `http`. Changing it replaces no machine.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  dataSource:
                    description: A CDI DataSource. It is copied once, so later updates of the DataSource do not reach the guest.
                    nullable: true
                    properties:
                      name:
                        description: Name of the DataSource.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      namespace:
                        description: "Default: the GuestCluster's namespace. It must have the label\n`guestcluster.dev/shared-images=true`."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                    required:
                    - name
                    type: object
                  http:
                    description: A file served over HTTP. Needs CDI v1.65 or later, which verifies the checksum.
                    nullable: true
                    properties:
                      checksum:
                        description: Its digest, `sha256:<64 hexadecimal digits>`.
                        maxLength: 71
                        type: string
                        x-kubernetes-validations:
                        - message: image.http.checksum must be sha256:<64 hexadecimal digits>
                          rule: self.matches('^sha256:[0-9a-f]{64}$')
                      url:
                        description: Where it is.
                        maxLength: 1000
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: image.http.url must start with https:// or http://
                          rule: self.startsWith('https://') || self.startsWith('http://')
                    required:
                    - checksum
                    - url
                    type: object
                  pullMethod:
                    description: "Who pulls from `registry`: CDI's importer (`Pod`, the default), or a host's container runtime\nwith its credentials, CAs and mirrors (`Node`). Changing it replaces no machine."
                    enum:
                    - Pod
                    - Node
                    type: string
                  pullSecret:
                    description: "Secret with the credentials for `registry` or `http`, in CDI's format: the keys `accessKeyId`\n(user) and `secretKey` (password). Anyone who can edit a GuestCluster can use any such Secret in\nits namespace. Changing it replaces no machine."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  pvc:
                    description: A PVC that holds the disk.
                    nullable: true
                    properties:
                      name:
                        description: Name of the PVC.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: "Default: the GuestCluster's namespace. Any other needs the label\n`guestcluster.dev/shared-images=true`."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                    required:
                    - name
                    type: object
                  registry:
                    description: A container disk in a registry, with tag or digest.
                    maxLength: 500
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: image.registry needs a registry and a tag or digest, such as registry.example.com/guest/node:v1.36.3@sha256:<64 hexadecimal digits>
                      rule: self.matches('^[^@]+@sha256:[0-9a-f]{64}$') || self.matches('^[^@]*/[^/:@]+:[A-Za-z0-9_][A-Za-z0-9_.-]*$')
                type: object
                x-kubernetes-validations:
                - message: "image needs exactly one source: write one of registry, http, pvc or dataSource"
                  rule: "[has(self.registry), has(self.pvc), has(self.http), has(self.dataSource)].filter(x, x).size() == 1"
                - message: "pullSecret and caConfigMap apply only to a registry or http source: remove them"
                  rule: has(self.registry) || has(self.http) || !(has(self.pullSecret) || has(self.caConfigMap))
                - message: "pullMethod Node needs a registry source and uses the hosts' credentials and CAs: set registry, and remove pullSecret and caConfigMap"
                  rule: "!has(self.pullMethod) || self.pullMethod == 'Pod' || (has(self.registry) && !has(self.caConfigMap) && !has(self.pullSecret))"
              imageRepository:
                description: "Registry and path from which the control-plane, kube-proxy and CoreDNS images are pulled. Default:\nkubeadm's. A change replaces the control-plane machines."
                maxLength: 253
                nullable: true
                pattern: ^[a-z0-9][-a-z0-9.]*(:[0-9]+)?(/[a-z0-9][-a-z0-9._]*)*$
                type: string
              maintenance:
                default:
                  migration: {}
                description: How machines are moved off their hosts.
                properties:
                  migration:
                    default: {}
                    description: Limits of moves to another host while a machine runs. Machines with devices never move so.
                    properties:
                      bandwidthPerMigration:
                        description: "How much one migration may send in a second, such as `1Gi`. Default: what KubeVirt is set to for\nits whole cluster, which is no limit unless somebody wrote one. A machine whose memory does not\npass within 20 minutes at this pace is not migrated, but shut down and started elsewhere."
                        maxLength: 20
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: bandwidthPerMigration must be a quantity of at least 1Mi, which may pass in a second, written like 1Gi
                          rule: isQuantity(self) && quantity(self).compareTo(quantity('1Mi')) >= 0
                    type: object
                type: object
              network:
                default:
                  dnsDomain: cluster.local
                  machine:
                    binding: Bridge
                  podCIDR: 10.200.0.0/16
                  serviceCIDR: 10.201.0.0/16
                description: Ranges and the machines' network.
                properties:
                  dnsDomain:
                    default: cluster.local
                    description: DNS domain of the guest's Services.
                    maxLength: 100
                    type: string
                    x-kubernetes-validations:
                    - message: dnsDomain must be a DNS name such as cluster.local
                      rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  machine:
                    default:
                      binding: Bridge
                    description: The machines' own network.
                    properties:
                      binding:
                        default: Bridge
                        description: "KubeVirt's binding: `Bridge`; or `Masquerade`, under which machines can live-migrate if each of\ntheir disks has `accessMode: ReadWriteMany`. With `Masquerade` every machine, worker or not, has\na Service of its own, whose address is the Node's. Of the ports of a Node only those of that\nService are reached under it: the kubelet's, the pod network's, and on control-plane machines\nthe API server's and etcd's; NodePorts are not among them."
                        enum:
                        - Bridge
                        - Masquerade
                        type: string
                    type: object
                  podCIDR:
                    default: 10.200.0.0/16
                    description: Range of the guest's pods.
                    maxLength: 18
                    type: string
                    x-kubernetes-validations:
                    - message: podCIDR must be an IPv4 range of /8 to /20 that starts at its first address, such as 10.200.0.0/16
                      rule: isCIDR(self) && cidr(self).ip().family() == 4 && cidr(self) == cidr(self).masked() && cidr(self).prefixLength() >= 8 && cidr(self).prefixLength() <= 20
                  serviceCIDR:
                    default: 10.201.0.0/16
                    description: Range of the guest's Services.
                    maxLength: 18
                    type: string
                    x-kubernetes-validations:
                    - message: serviceCIDR must be an IPv4 range of /12 to /24 that starts at its first address, such as 10.201.0.0/16
                      rule: isCIDR(self) && cidr(self).ip().family() == 4 && cidr(self) == cidr(self).masked() && cidr(self).prefixLength() >= 12 && cidr(self).prefixLength() <= 24
                type: object
                x-kubernetes-validations:
                - message: "network cannot be changed: addresses are part of certificates and of every Node; create a new cluster"
                  rule: self == oldSelf
                - message: "podCIDR and serviceCIDR overlap: choose two ranges apart, such as 10.200.0.0/16 and 10.201.0.0/16"
                  rule: "!isCIDR(self.podCIDR) || !isCIDR(self.serviceCIDR) || (!cidr(self.podCIDR).containsIP(cidr(self.serviceCIDR).ip()) && !cidr(self.serviceCIDR).containsIP(cidr(self.podCIDR).ip()))"
                - message: "with binding Masquerade every machine sees itself as 10.0.2.2: choose a podCIDR and a serviceCIDR without 10.0.2.0/24"
                  rule: self.machine.binding != 'Masquerade' || [self.podCIDR, self.serviceCIDR].all(r, !isCIDR(r) || !cidr(r).containsIP('10.0.2.2'))
              node:
                description: Operating system and kubelet settings of all machines. A change replaces them.
                properties:
                  files:
                    description: Files to write before any command runs.
                    items:
                      description: A file on each node.
                      properties:
                        configMapKeyRef:
                          description: Content from a ConfigMap's `data` or `binaryData`.
                          nullable: true
                          properties:
                            key:
                              description: The key.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the object. It must have the label `guestcluster.dev/node-files=true`.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - key
                          - name
                          type: object
                        content:
                          description: Inline content.
                          nullable: true
                          type: string
                        path:
                          description: Absolute path.
                          maxLength: 1024
                          pattern: ^(/[^/]+)+$
                          type: string
                        permissions:
                          description: "Octal mode, quoted. Default: `\"0600\"` for content from a Secret, otherwise `\"0644\"`."
                          nullable: true
                          pattern: ^[0-7]{3,4}$
                          type: string
                        secretKeyRef:
                          description: Content from a Secret.
                          nullable: true
                          properties:
                            key:
                              description: The key.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the object. It must have the label `guestcluster.dev/node-files=true`.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - key
                          - name
                          type: object
                      required:
                      - path
                      type: object
                      x-kubernetes-validations:
                      - message: a file needs exactly one of content, secretKeyRef and configMapKeyRef
                        rule: "(has(self.content) ? 1 : 0) + (has(self.secretKeyRef) ? 1 : 0) + (has(self.configMapKeyRef) ? 1 : 0) == 1"
                    maxItems: 64
                    type: array
                  kubelet:
                    description: Kubelet settings.
                    properties:
                      evictionHard:
                        additionalProperties:
                          type: string
                        description: "Hard eviction thresholds, such as `memory.available: 500Mi`. Other signals keep their defaults."
                        maxProperties: 8
                        type: object
                      extraArgs:
                        additionalProperties:
                          type: string
                        description: Flags by name, without leading dashes.
                        maxProperties: 64
                        type: object
                      kubeReserved:
                        additionalProperties:
                          type: string
                        description: Resources reserved for Kubernetes daemons. Overrides the computed reservation by key.
                        maxProperties: 4
                        type: object
                      maxPods:
                        description: Maximum number of Pods on a Node. Each Node has a /24 for its Pods.
                        format: int32
                        maximum: 250.0
                        minimum: 10.0
                        nullable: true
                        type: integer
                      systemReserved:
                        additionalProperties:
                          type: string
                        description: Resources reserved for the operating system.
                        maxProperties: 4
                        type: object
                    type: object
                  ntpServers:
                    description: "NTP servers. Default: those of the image."
                    items:
                      maxLength: 253
                      pattern: ^[-A-Za-z0-9.:]+$
                      type: string
                    maxItems: 8
                    type: array
                  postKubeadmCommands:
                    description: "Lines of one `sh -e` script that runs as root after kubeadm. A failure is logged to the serial\nconsole; the Node has joined by then and stays."
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  preKubeadmCommands:
                    description: Lines of one `sh -e` script that runs as root before kubeadm. A failure fails the bootstrap.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  proxy:
                    description: HTTP proxy for containerd and for the commands.
                    nullable: true
                    properties:
                      httpProxy:
                        description: Proxy URL for HTTP requests.
                        maxLength: 1000
                        nullable: true
                        pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                        type: string
                      httpsProxy:
                        description: Proxy URL for HTTPS requests.
                        maxLength: 1000
                        nullable: true
                        pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                        type: string
                      noProxy:
                        description: "Hosts, domains and CIDRs to reach directly. Loopback and the guest's own endpoint, CIDRs and\nDNS domain are always added."
                        items:
                          maxLength: 253
                          pattern: ^[-A-Za-z0-9._:/*]+$
                          type: string
                        maxItems: 64
                        type: array
                    type: object
                  registryMirrors:
                    description: Mirrors that containerd tries before a registry.
                    items:
                      description: The mirrors of one registry.
                      properties:
                        endpoints:
                          description: URLs of the mirrors, in order. A URL whose path contains `/v2/` is used as the API root.
                          items:
                            maxLength: 1000
                            pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                            type: string
                          maxItems: 8
                          minItems: 1
                          type: array
                        registry:
                          description: Host and optional port of the registry, or `_default` for all registries.
                          maxLength: 253
                          pattern: ^(_default|[a-z0-9][-a-z0-9.]*(:[0-9]+)?)$
                          type: string
                      required:
                      - endpoints
                      - registry
                      type: object
                    maxItems: 32
                    type: array
                  sshAuthorizedKeys:
                    description: "Public keys that may log in as the user `guestcluster`, who has sudo. Without keys the user is\nnot created."
                    items:
                      maxLength: 4096
                      pattern: ^[^\n]*(ssh|ecdsa)-\S+ AAAA[^\n]+\n?$
                      type: string
                    maxItems: 32
                    type: array
                  trustedCAs:
                    description: PEM certificates to add to the operating system's trust store.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                type: object
              paused:
                default: false
                description: Stop all writes of the operator for this cluster; the guest keeps running.
                type: boolean
              profile:
                default: Production
                description: "What the guest is for: `Production`, with control-plane machines on hosts of their own; or\n`Lab`, with one control-plane machine, which may share its host with any other and whose\nloss the guest does not survive. A change replaces the control-plane machines."
                enum:
                - Production
                - Lab
                type: string
              repair:
                default:
                  coLocation: Move
                description: What the operator may mend by itself.
                properties:
                  coLocation:
                    default: Move
                    description: "Control-plane machines that share a host: `Move`, one after another restarts on another host,\nif one has room and etcd can spare the machine meanwhile; or `Report`, the condition\n`PlacementHealthy` tells and nothing is done."
                    enum:
                    - Move
                    - Report
                    type: string
                type: object
              rolloutAfter:
                description: Once this time (RFC 3339) has passed, machines created before it are replaced in a rollout.
                format: date-time
                nullable: true
                type: string
              tenant:
                description: "Label value, quota and policy key of the owner. Default: the namespace."
                maxLength: 63
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: "tenant becomes a label value: use lower-case letters, digits and '-'"
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                - message: "tenant cannot be changed: it is a label of every machine"
                  rule: self == oldSelf
              topology:
                default: Dedicated
                description: "Where workloads run: `Dedicated`, on worker machines apart from the control plane; or\n`Converged`, on the control-plane machines, each of which keeps room for its API server and\netcd."
                enum:
                - Dedicated
                - Converged
                type: string
                x-kubernetes-validations:
                - message: "topology cannot be changed: a machine is what it first booted as; create a new cluster"
                  rule: self == oldSelf
              version:
                description: Kubernetes version of the guest, such as `v1.36.3`; v1.31 to v1.37 are accepted.
                maxLength: 20
                type: string
                x-kubernetes-validations:
                - message: version must be a supported Kubernetes release, written like v1.36.3; v1.31 to v1.37 are accepted
                  rule: self.matches('^v1[.]3[1-7][.](0|[1-9][0-9]*)$')
              workers:
                default: []
                description: Worker pools.
                items:
                  description: A pool of worker machines.
                  properties:
                    devices:
                      description: "Devices of its host that each machine holds. They are counted like CPUs and memory wherever\nroom is. A machine that holds any never moves while it runs: where its host is emptied, it is\nshut down and starts on another host that has such devices free. A change replaces the\nmachines."
                      items:
                        description: "Devices of one name that each machine of a pool holds, and no other machine with it. A machine\nthat holds any never moves to another host while it runs."
                        properties:
                          count:
                            default: 1
                            description: How many each machine holds.
                            format: int32
                            type: integer
                            x-kubernetes-validations:
                            - message: "count must be a whole number from 1 to 16: each machine of the pool holds so many"
                              rule: self >= 1 && self <= 16
                          deviceName:
                            description: "The resource as which hosts offer the device, such as `nvidia.com/GA102GL_A10`: a\n`resourceName` of `permittedHostDevices` in the KubeVirt object, and the `deviceName` of the\nVirtualMachine."
                            maxLength: 308
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: deviceName must be a resourceName of permittedHostDevices in the KubeVirt object, written like nvidia.com/GA102GL_A10
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$') && !self.contains('kubernetes.io/') && !self.startsWith('devices.kubevirt.io/') && !self.startsWith('requests.')
                          kind:
                            default: GPU
                            description: "`GPU`, one of the VirtualMachine's `gpus`, without a display; or `HostDevice`, one of its\n`hostDevices`, which may be any other PCI, mediated or USB device."
                            enum:
                            - GPU
                            - HostDevice
                            type: string
                        required:
                        - deviceName
                        type: object
                      maxItems: 8
                      type: array
                      x-kubernetes-list-map-keys:
                      - deviceName
                      x-kubernetes-list-type: map
                      x-kubernetes-validations:
                      - message: "each device stands once in a pool: write count for several of it"
                        rule: self.all(d, self.exists_one(o, o.deviceName == d.deviceName))
                    drainTimeoutSeconds:
                      default: 0
                      description: "How long the drain of a machine may wait for Pods to go, in seconds; 0 waits as long as their\nPodDisruptionBudgets ask."
                      format: int32
                      maximum: 86400.0
                      minimum: 0.0
                      type: integer
                    labels:
                      additionalProperties:
                        maxLength: 63
                        type: string
                      description: Labels of its Nodes.
                      maxProperties: 32
                      type: object
                      x-kubernetes-validations:
                      - message: "a label's value has letters, digits, '-', '_' and '.', and begins and ends with a letter or digit: write team-a instead of \"team a\""
                        rule: self.all(k, self[k].matches('^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$'))
                    machine:
                      default:
                        cpu: 4
                        isolateEmulatorThread: false
                        memory: 8Gi
                        rootDisk:
                          size: 20Gi
                      description: Size and disk of each machine.
                      properties:
                        annotations:
                          additionalProperties:
                            maxLength: 4096
                            type: string
                          description: Extra annotations on the VM, the VMI and the launcher Pod.
                          maxProperties: 32
                          type: object
                        cpu:
                          default: 4
                          description: Number of vCPUs, as `4` or `"4"`.
                          nullable: false
                          pattern: ^[0-9]{1,3}$
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: cpu must be a whole number from 1 to 256
                            rule: int(self) >= 1 && int(self) <= 256
                        cpuModel:
                          description: "`host-passthrough`, `host-model` or a libvirt model such as `EPYC-Rome`. Default: KubeVirt's."
                          maxLength: 63
                          nullable: true
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        cpuOvercommit:
                          description: "vCPUs per requested host CPU: with 4, a machine of 8 vCPUs requests 2 CPUs. Workers only; needs\n`dedicatedCPU: false`."
                          format: double
                          maximum: 32.0
                          minimum: 1.0
                          nullable: true
                          type: number
                        dataDisks:
                          description: Extra blank disks, attached unformatted. They are deleted when their machine is replaced.
                          items:
                            description: An extra blank disk.
                            properties:
                              accessMode:
                                description: "Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty."
                                enum:
                                - ReadWriteOnce
                                - ReadWriteMany
                                nullable: true
                                type: string
                              name:
                                description: Name and serial of the disk. The guest finds it at `/dev/disk/by-id/virtio-<name>`.
                                maxLength: 20
                                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                                type: string
                              size:
                                default: 20Gi
                                description: Size, such as `20Gi`.
                                maxLength: 20
                                type: string
                                x-kubernetes-validations:
                                - message: size must be a quantity of at least 1Gi, written like 20Gi
                                  rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0
                              storageClassName:
                                description: "StorageClass; default: the cluster's default class."
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              volumeMode:
                                description: "Volume mode of the PVC. Default: what CDI's StorageProfile of the class says."
                                enum:
                                - Filesystem
                                - Block
                                nullable: true
                                type: string
                            required:
                            - name
                            type: object
                          maxItems: 8
                          type: array
                          x-kubernetes-list-map-keys:
                          - name
                          x-kubernetes-list-type: map
                          x-kubernetes-validations:
                          - message: "the disk name etcd is reserved for etcdDisk: choose another name"
                            rule: self.all(d, d.name != 'etcd')
                        dedicatedCPU:
                          description: "Pin each vCPU to a host CPU (the default). Set to false on hosts without the static CPU manager;\nthe launcher Pod stays Guaranteed unless `cpuOvercommit` is set."
                          type: boolean
                        etcdDisk:
                          description: "A disk of its own for etcd; default: on the root disk."
                          nullable: true
                          properties:
                            accessMode:
                              description: "Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty."
                              enum:
                              - ReadWriteOnce
                              - ReadWriteMany
                              nullable: true
                              type: string
                            size:
                              default: 20Gi
                              description: Size, such as `20Gi`.
                              maxLength: 20
                              type: string
                              x-kubernetes-validations:
                              - message: size must be a quantity of at least 1Gi, written like 20Gi
                                rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0
                            storageClassName:
                              description: "StorageClass; default: the cluster's default class."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            volumeMode:
                              description: "Volume mode of the PVC. Default: what CDI's StorageProfile of the class says."
                              enum:
                              - Filesystem
                              - Block
                              nullable: true
                              type: string
                          type: object
                        firmware:
                          description: "`BIOS` (the default), or `EFI` without Secure Boot."
                          enum:
                          - BIOS
                          - EFI
                          type: string
                        hugepages:
                          description: "Back the memory with huge pages of this size: `2Mi` or `1Gi`."
                          maxLength: 3
                          nullable: true
                          type: string
                          x-kubernetes-validations:
                          - message: hugepages must be 2Mi or 1Gi
                            rule: self in ['2Mi', '1Gi']
                        isolateEmulatorThread:
                          default: false
                          description: One more pinned CPU for the hypervisor's own thread.
                          type: boolean
                        labels:
                          additionalProperties:
                            type: string
                          description: Extra labels on the VM, the VMI and the launcher Pod.
                          maxProperties: 32
                          type: object
                        memory:
                          default: 8Gi
                          description: Memory, such as `8Gi`.
                          maxLength: 20
                          type: string
                          x-kubernetes-validations:
                          - message: memory must be a quantity from 1Gi to 4Ti, written like 8Gi
                            rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0 && quantity(self).compareTo(quantity('4Ti')) <= 0
                        networkMultiqueue:
                          description: Give the network interface one queue per vCPU.
                          type: boolean
                        numa:
                          description: How a machine sees its host's memory nodes.
                          enum:
                          - Passthrough
                          nullable: true
                          type: string
                        priorityClassName:
                          description: PriorityClass of the machine's launcher Pod.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        rootDisk:
                          default:
                            size: 20Gi
                          description: The disk that the image is cloned to.
                          properties:
                            accessMode:
                              description: "Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty."
                              enum:
                              - ReadWriteOnce
                              - ReadWriteMany
                              nullable: true
                              type: string
                            size:
                              default: 20Gi
                              description: Size, such as `20Gi`.
                              maxLength: 20
                              type: string
                              x-kubernetes-validations:
                              - message: size must be a quantity of at least 1Gi, written like 20Gi
                                rule: isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0
                            storageClassName:
                              description: "StorageClass; default: the cluster's default class."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            volumeMode:
                              description: "Volume mode of the PVC. Default: what CDI's StorageProfile of the class says."
                              enum:
                              - Filesystem
                              - Block
                              nullable: true
                              type: string
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: "numa needs hugepages as well: set hugepages to 2Mi or 1Gi"
                        rule: "!has(self.numa) || has(self.hugepages)"
                      - message: "numa and isolateEmulatorThread need dedicated CPUs: remove them, or remove dedicatedCPU: false"
                        rule: "!has(self.dedicatedCPU) || self.dedicatedCPU || !(has(self.numa) || self.isolateEmulatorThread)"
                      - message: "dedicated CPUs cannot be overcommitted: set dedicatedCPU: false, or remove cpuOvercommit"
                        rule: "!has(self.cpuOvercommit) || (has(self.dedicatedCPU) && !self.dedicatedCPU)"
                      - message: "workers have no etcd: remove etcdDisk"
                        rule: "!has(self.etcdDisk)"
                    maxPerHost:
                      description: "How many machines of the tenant, of whatever guest and role, one host may carry; the lowest\nnumber that a pool of the tenant names holds for all. The scheduler knows no such limit: what\nis above it is told of, and foresight counts no host beyond it."
                      format: int32
                      maximum: 500.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    name:
                      description: Name of the pool, part of its machines' names.
                      maxLength: 20
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: "a pool's name becomes part of host names: use at most 20 lower-case letters, digits and '-', starting with a letter; 'cp' is the control plane"
                        rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && self != 'cp'
                    node:
                      description: Node settings for this pool, merged over `spec.node`.
                      properties:
                        files:
                          description: Files to write before any command runs.
                          items:
                            description: A file on each node.
                            properties:
                              configMapKeyRef:
                                description: Content from a ConfigMap's `data` or `binaryData`.
                                nullable: true
                                properties:
                                  key:
                                    description: The key.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                  name:
                                    description: Name of the object. It must have the label `guestcluster.dev/node-files=true`.
                                    maxLength: 253
                                    minLength: 1
                                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                    type: string
                                required:
                                - key
                                - name
                                type: object
                              content:
                                description: Inline content.
                                nullable: true
                                type: string
                              path:
                                description: Absolute path.
                                maxLength: 1024
                                pattern: ^(/[^/]+)+$
                                type: string
                              permissions:
                                description: "Octal mode, quoted. Default: `\"0600\"` for content from a Secret, otherwise `\"0644\"`."
                                nullable: true
                                pattern: ^[0-7]{3,4}$
                                type: string
                              secretKeyRef:
                                description: Content from a Secret.
                                nullable: true
                                properties:
                                  key:
                                    description: The key.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                  name:
                                    description: Name of the object. It must have the label `guestcluster.dev/node-files=true`.
                                    maxLength: 253
                                    minLength: 1
                                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                    type: string
                                required:
                                - key
                                - name
                                type: object
                            required:
                            - path
                            type: object
                            x-kubernetes-validations:
                            - message: a file needs exactly one of content, secretKeyRef and configMapKeyRef
                              rule: "(has(self.content) ? 1 : 0) + (has(self.secretKeyRef) ? 1 : 0) + (has(self.configMapKeyRef) ? 1 : 0) == 1"
                          maxItems: 64
                          type: array
                        kubelet:
                          description: Kubelet settings.
                          properties:
                            evictionHard:
                              additionalProperties:
                                type: string
                              description: "Hard eviction thresholds, such as `memory.available: 500Mi`. Other signals keep their defaults."
                              maxProperties: 8
                              type: object
                            extraArgs:
                              additionalProperties:
                                type: string
                              description: Flags by name, without leading dashes.
                              maxProperties: 64
                              type: object
                            kubeReserved:
                              additionalProperties:
                                type: string
                              description: Resources reserved for Kubernetes daemons. Overrides the computed reservation by key.
                              maxProperties: 4
                              type: object
                            maxPods:
                              description: Maximum number of Pods on a Node. Each Node has a /24 for its Pods.
                              format: int32
                              maximum: 250.0
                              minimum: 10.0
                              nullable: true
                              type: integer
                            systemReserved:
                              additionalProperties:
                                type: string
                              description: Resources reserved for the operating system.
                              maxProperties: 4
                              type: object
                          type: object
                        ntpServers:
                          description: "NTP servers. Default: those of the image."
                          items:
                            maxLength: 253
                            pattern: ^[-A-Za-z0-9.:]+$
                            type: string
                          maxItems: 8
                          type: array
                        postKubeadmCommands:
                          description: "Lines of one `sh -e` script that runs as root after kubeadm. A failure is logged to the serial\nconsole; the Node has joined by then and stays."
                          items:
                            type: string
                          maxItems: 64
                          type: array
                        preKubeadmCommands:
                          description: Lines of one `sh -e` script that runs as root before kubeadm. A failure fails the bootstrap.
                          items:
                            type: string
                          maxItems: 64
                          type: array
                        proxy:
                          description: HTTP proxy for containerd and for the commands.
                          nullable: true
                          properties:
                            httpProxy:
                              description: Proxy URL for HTTP requests.
                              maxLength: 1000
                              nullable: true
                              pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                              type: string
                            httpsProxy:
                              description: Proxy URL for HTTPS requests.
                              maxLength: 1000
                              nullable: true
                              pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                              type: string
                            noProxy:
                              description: "Hosts, domains and CIDRs to reach directly. Loopback and the guest's own endpoint, CIDRs and\nDNS domain are always added."
                              items:
                                maxLength: 253
                                pattern: ^[-A-Za-z0-9._:/*]+$
                                type: string
                              maxItems: 64
                              type: array
                          type: object
                        registryMirrors:
                          description: Mirrors that containerd tries before a registry.
                          items:
                            description: The mirrors of one registry.
                            properties:
                              endpoints:
                                description: URLs of the mirrors, in order. A URL whose path contains `/v2/` is used as the API root.
                                items:
                                  maxLength: 1000
                                  pattern: ^https?://[-A-Za-z0-9._~:/@%+=!*,]+$
                                  type: string
                                maxItems: 8
                                minItems: 1
                                type: array
                              registry:
                                description: Host and optional port of the registry, or `_default` for all registries.
                                maxLength: 253
                                pattern: ^(_default|[a-z0-9][-a-z0-9.]*(:[0-9]+)?)$
                                type: string
                            required:
                            - endpoints
                            - registry
                            type: object
                          maxItems: 32
                          type: array
                        sshAuthorizedKeys:
                          description: "Public keys that may log in as the user `guestcluster`, who has sudo. Without keys the user is\nnot created."
                          items:
                            maxLength: 4096
                            pattern: ^[^\n]*(ssh|ecdsa)-\S+ AAAA[^\n]+\n?$
                            type: string
                          maxItems: 32
                          type: array
                        trustedCAs:
                          description: PEM certificates to add to the operating system's trust store.
                          items:
                            type: string
                          maxItems: 16
                          type: array
                      type: object
                    placement:
                      default: {}
                      description: Which hosts may carry them.
                      properties:
                        nodeSelector:
                          additionalProperties:
                            type: string
                          description: Labels that a host must have.
                          type: object
                        tolerations:
                          description: Taints of hosts that are tolerated.
                          items:
                            description: A tolerated taint, as in a Pod.
                            properties:
                              effect:
                                description: Effect; empty means all effects.
                                nullable: true
                                type: string
                              key:
                                description: Key of the taint; empty with operator `Exists` tolerates all.
                                nullable: true
                                type: string
                              operator:
                                description: "`Exists` or `Equal` (default)."
                                nullable: true
                                type: string
                              value:
                                description: Value that must be equal.
                                nullable: true
                                type: string
                            type: object
                          type: array
                      type: object
                    replicas:
                      description: Number of machines.
                      format: int32
                      maximum: 500.0
                      minimum: 0.0
                      type: integer
                    rollout:
                      default:
                        maxSurge: 1
                        maxUnavailable: 0
                      description: How far the pool may stray from its size while its machines are replaced.
                      properties:
                        maxSurge:
                          default: 1
                          description: "Machines that may exist beyond `replicas`: a number, or a percentage such as `25%` (rounded up)."
                          maximum: 500.0
                          minimum: 0.0
                          nullable: false
                          pattern: ^(100|[1-9]?[0-9])%$
                          x-kubernetes-int-or-string: true
                        maxUnavailable:
                          default: 0
                          description: "Machines that may be missing from `replicas`: a number, or a percentage (rounded down)."
                          maximum: 500.0
                          minimum: 0.0
                          nullable: false
                          pattern: ^(100|[1-9]?[0-9])%$
                          x-kubernetes-int-or-string: true
                      type: object
                      x-kubernetes-validations:
                      - message: "a rollout that may neither add a machine nor miss one replaces none: write maxSurge: 1, or maxUnavailable: 1 where no host has room for one more"
                        rule: "!((self.maxSurge == 0 || self.maxSurge == '0%') && (self.maxUnavailable == 0 || self.maxUnavailable == '0%'))"
                    taints:
                      description: Taints of its Nodes.
                      items:
                        description: A taint of a guest Node.
                        properties:
                          effect:
                            description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`."
                            maxLength: 20
                            type: string
                            x-kubernetes-validations:
                            - message: effect must be NoSchedule, PreferNoSchedule or NoExecute
                              rule: self in ['NoSchedule', 'PreferNoSchedule', 'NoExecute']
                          key:
                            description: Key.
                            maxLength: 316
                            minLength: 1
                            type: string
                          value:
                            description: Value.
                            maxLength: 63
                            nullable: true
                            type: string
                        required:
                        - effect
                        - key
                        type: object
                      maxItems: 16
                      type: array
                  required:
                  - name
                  - replicas
                  type: object
                maxItems: 50
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            required:
            - image
            - version
            type: object
            x-kubernetes-validations:
            - message: each worker pool needs a name of its own
              rule: self.workers.all(w, self.workers.exists_one(o, o.name == w.name))
            - message: "topology Converged has no worker pools, since every control-plane machine is a worker too: remove workers, or write topology: Dedicated"
              rule: self.topology != 'Converged' || self.workers.size() == 0
            - message: "profile Lab has one control-plane machine: write controlPlane.replicas: 1, or profile: Production"
              rule: self.profile != 'Lab' || !has(self.controlPlane.replicas) || self.controlPlane.replicas == 1
          status:
            description: What the operator last saw and did.
            nullable: true
            properties:
              capacity:
                description: Whether the guest survives the loss of a host, and of a zone.
                properties:
                  survivesHostLoss:
                    description: Whichever host dies, every machine of the guest finds another one; absent if not known.
                    nullable: true
                    type: boolean
                  survivesZoneLoss:
                    description: "Whichever zone is lost, every machine of the guest finds a host in another one; absent if not\nknown, or not asked by `spec.capacityScope`."
                    nullable: true
                    type: boolean
                  worstHost:
                    description: The host whose loss would leave most of its machines without a host.
                    nullable: true
                    type: string
                  worstZone:
                    description: The zone whose loss would leave most of its machines without a host.
                    nullable: true
                    type: string
                type: object
              conditions:
                default: []
                description: Conditions, one per type.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              controlPlane:
                default:
                  lastOrdinal: 0
                  machines: []
                  ready: 0
                  replicas: 0
                description: The control plane.
                properties:
                  certificatesExpire:
                    description: When the first of its machines' certificates ends.
                    format: date-time
                    nullable: true
                    type: string
                  disksSharingStorage:
                    description: "How many of etcd's disks are lost together with one storage host or zone, as the condition\n`StorageSpread` says; absent if not known."
                    format: int32
                    nullable: true
                    type: integer
                  lastOrdinal:
                    default: 0
                    description: Highest ordinal ever given; written before a machine's first object.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  lastRepair:
                    description: When the last of them was given up.
                    format: date-time
                    nullable: true
                    type: string
                  machines:
                    default: []
                    description: The machines.
                    items:
                      description: State of one machine.
                      properties:
                        bootInstance:
                          description: "UID of the instance in which it first booted. A machine that runs as another instance before\nit joined was restarted in the middle of its first boot."
                          nullable: true
                          type: string
                        etcdMember:
                          description: Its etcd member, in hexadecimal as etcdctl prints it.
                          nullable: true
                          type: string
                        host:
                          description: Host that it runs on.
                          nullable: true
                          type: string
                        leaving:
                          description: "Why it is being taken away, from the decision until it is gone: Lost, Unhealthy, Outdated,\nDisplaced or Surplus."
                          nullable: true
                          type: string
                        name:
                          description: Name of the machine, its VM and its Node.
                          type: string
                        phase:
                          description: "Where it is in its life: Wanted (its name is reserved), Creating, Booting, Joined, Ready,\nUnhealthy, Stopped, Failed or Leaving."
                          type: string
                        unhealthySince:
                          description: Since when it has been Unhealthy.
                          format: date-time
                          nullable: true
                          type: string
                        version:
                          description: Kubernetes version of its kubelet.
                          nullable: true
                          type: string
                      required:
                      - name
                      - phase
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  ready:
                    default: 0
                    description: Machines whose API server answers and whose Node is Ready.
                    format: int32
                    type: integer
                  repairs:
                    description: Machines that were replaced because they failed, since the last hour without one.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  replicas:
                    default: 0
                    description: Machines that exist.
                    format: int32
                    type: integer
                  summary:
                    description: "`ready/wanted`."
                    nullable: true
                    type: string
                type: object
              endpoint:
                description: "`host:port` of the guest's API."
                nullable: true
                type: string
              initialised:
                default: false
                description: Set once the first control-plane machine has answered; never unset.
                type: boolean
              observedGeneration:
                description: Generation of the specification that this status speaks of.
                format: int64
                nullable: true
                type: integer
              version:
                description: Lowest Kubernetes version that a control-plane machine runs.
                nullable: true
                type: string
              workers:
                default: []
                description: The worker pools.
                items:
                  description: State of a worker pool.
                  properties:
                    lastOrdinal:
                      default: 0
                      description: Highest ordinal ever given; written before a machine's first object.
                      format: uint32
                      minimum: 0.0
                      type: integer
                    lastRepair:
                      description: When the last of them was given up.
                      format: date-time
                      nullable: true
                      type: string
                    machines:
                      default: []
                      description: The machines.
                      items:
                        description: State of one machine.
                        properties:
                          bootInstance:
                            description: "UID of the instance in which it first booted. A machine that runs as another instance before\nit joined was restarted in the middle of its first boot."
                            nullable: true
                            type: string
                          etcdMember:
                            description: Its etcd member, in hexadecimal as etcdctl prints it.
                            nullable: true
                            type: string
                          host:
                            description: Host that it runs on.
                            nullable: true
                            type: string
                          leaving:
                            description: "Why it is being taken away, from the decision until it is gone: Lost, Unhealthy, Outdated,\nDisplaced or Surplus."
                            nullable: true
                            type: string
                          name:
                            description: Name of the machine, its VM and its Node.
                            type: string
                          phase:
                            description: "Where it is in its life: Wanted (its name is reserved), Creating, Booting, Joined, Ready,\nUnhealthy, Stopped, Failed or Leaving."
                            type: string
                          unhealthySince:
                            description: Since when it has been Unhealthy.
                            format: date-time
                            nullable: true
                            type: string
                          version:
                            description: Kubernetes version of its kubelet.
                            nullable: true
                            type: string
                        required:
                        - name
                        - phase
                        type: object
                      type: array
                      x-kubernetes-list-map-keys:
                      - name
                      x-kubernetes-list-type: map
                    name:
                      description: Name of the pool.
                      type: string
                    ready:
                      default: 0
                      description: Machines whose Node is Ready.
                      format: int32
                      type: integer
                    repairs:
                      description: Machines that were replaced because they failed, since the last hour without one.
                      format: uint32
                      minimum: 0.0
                      type: integer
                    replicas:
                      default: 0
                      description: Machines that exist.
                      format: int32
                      type: integer
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              workersSummary:
                description: "`ready/wanted` over all pools."
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: GuestCluster
        type: object
        x-kubernetes-validations:
        - message: "the name becomes part of host names: use at most 30 lower-case letters, digits and '-', without dots, starting with a letter"
          rule: self.metadata.name.size() <= 30 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
{{- end }}
