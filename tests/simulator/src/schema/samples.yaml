# Keys are path suffixes; the longest match applies.

# Two valid values, where the type's generic ones are not. The first is not the default.
# An object that is listed here counts as one field.
values:
  spec.version: [v1.36.3, v1.36.4]
  spec.restore: [{id: 1, machine: a}, {id: 2, machine: a}]
  rotation: [{generation: 2, step: Trust}, {generation: 2, step: Sign}]
  classRef.explicit[]: ["workers[w].machine.cpu", "workers[w].machine.memory"]
  workers[].size: [b, a]
  topologyKey: [topology.kubernetes.io/zone, kubevirt.io/cpumanager]
  maxReplicas: [5, 6]
  scaleDownAfterSeconds: [60, 120]
  kubeadmTimeoutSeconds: [900, 1200]
  rolloutAfter: ["2040-01-01T00:00:00Z", "2041-01-01T00:00:00Z"]
  frozenUntil: ["2020-01-01T00:00:00Z", "2021-01-01T00:00:00Z"]
  timeZone: [Europe/Berlin, Asia/Tokyo]
  windows[].schedule: ["* * * * *", "*/2 * * * *"]
  image.registry: ["example.com/a:1", "example.com/a:2"]
  url: &urls ["https://a.example.com", "https://b.example.com"]
  issuerURL: *urls
  serviceAccountIssuer: *urls
  httpProxy: *urls
  httpsProxy: *urls
  endpoints[]: *urls
  checksum:
    - sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    - sha256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb
  controlPlane.replicas: [1, 3]
  certificateValidityPeriod: [100h, 200h]
  ca: [FIRST_CA, SECOND_CA]
  trustedCAs[]: [FIRST_CA, SECOND_CA]
  host: [a.example.com, b.example.com]
  sourceRanges[]: &cidrs [10.10.0.0/16, 10.11.0.0/16]
  podCIDR: *cidrs
  serviceCIDR: *cidrs
  overlayPort: [8573, 8574]
  mtu.machine: [1300, 1400]
  isolation.enabled: [false, true]
  allowFrom[]: &peers [{cidr: 10.10.0.0/16}, {namespaceName: a, ports: [{port: 53, protocol: UDP}]}]
  allowTo[]: *peers
  memory: &sizes [2Gi, 4Gi]
  size: *sizes
  bandwidthPerMigration: *sizes
  hugepages: [2Mi, 1Gi]
  dedicatedCPU: [false, true]
  kubeProxy: [false, true]
  cpuModel: [host-model, host-passthrough]
  deviceName: [example.com/a, example.com/b]
  nodeSelector: [{kubevirt.io/cpumanager: "true"}, {kubevirt.io/schedulable: "true"}]
  operator: [Exists, Equal]
  effect: [NoSchedule, NoExecute]
  path: [/a, /b]
  tokenFile: [/a, /b]
  permissions: ["0400", "0755"]
  sshAuthorizedKeys[]: [ssh-rsa AAAAa, ssh-rsa AAAAb]
  audit.policy: [{rules: [{level: Metadata}]}, {rules: [{level: Request}]}]
  schedule: &schedules ["@daily", "@weekly"]
  rehearsalSchedule: *schedules
  beforeUpgrade: [false, true]
  s3.endpoint: *urls
  bucket: [first, second]
  endpoint.type: [External, ClusterIP]
  vip.address: &ips [192.0.2.1, 192.0.2.2]
  routes[].via: *ips
  routes[].to: *cidrs
  networks[].mtu: [1400, 9000]
  maxPods: [20, 30]
  kubeReserved: &reserved [{cpu: 100m}, {cpu: 200m}]
  systemReserved: *reserved
  evictionHard: [{memory.available: 200Mi}, {memory.available: 300Mi}]

# What a field needs next to it, as a merge patch of its parent.
siblings:
  auditWebhook:
    audit: {policy: {rules: [{level: Metadata}]}}
    node: {files: [{path: /a, content: a}, {path: /b, content: b}]}
  maintenance:
    network: {machine: {binding: Masquerade}}
    controlPlane: {machine: {rootDisk: {accessMode: ReadWriteMany}}}
  maxPerHostPolicy: {workers: [{name: w, replicas: 1, maxPerHost: 9}]}
  kubeProxy: {cni: None}
  manifests[].name: {configMap: a}
  manifests[].prune: {configMap: a}
  manifests[].afterUpgrade: {configMap: a}
  manifests[].secret: {configMap: null}
  image.dataSource: {registry: null}
  image.http: {registry: null}
  image.pvc: {registry: null}
  workers[].image: {image: {registry: "example.com/b:1"}}
  spec.backup: {backup: {keySecret: a, destination: {pvc: {claimName: a}}}}
  destination.s3: {pvc: null}
  endpoint.type: {host: a.example.com}
  endpoint.vip: {type: VIP}
  endpoint.gateway: {type: External}
  cpuOvercommit: {dedicatedCPU: false}
  allowTo: {restrictEgress: true}
  numa: {hugepages: 2Mi}
  spec.security: {controlPlane: {encryptionAtRest: true}}
  files[].path: {content: a}
  files[].permissions: {content: a}
  tolerations[].effect: {key: a}
  tolerations[].operator: {key: a}
  tolerations[].value: {key: a}

# Fields of shared types that are invalid in this position.
forbidden:
  - controlPlane.machine.cpuOvercommit
  - workers[].machine.etcdDisk

# The specs that are edited.
bases:
  minimal:
    version: v1.36.3
    image: {registry: "example.com/node:1"}
    controlPlane: {replicas: 1}
    workers: [{name: w, replicas: 1}]
  featured:
    version: v1.36.3
    image: {registry: "example.com/node:1"}
    controlPlane:
      replicas: 1
      oidc: {issuerURL: "https://id.example.com", clientID: c, groupsClaim: groups}
    workers: [{name: w, replicas: 1, machine: {rootDisk: {accessMode: ReadWriteMany}}}]
    addons: {manifests: [{name: app, configMap: app}]}
    backup: {keySecret: a, destination: {pvc: {claimName: a}}}
    loadBalancers: {enabled: true}
    network: {isolation: {restrictEgress: true}, machine: {binding: Masquerade}}
    security:
      groupBindings: [{group: admins, clusterRole: cluster-admin}]
      kubeletCertificates: Verified
      networkPolicies: true
    volumes: {enabled: true}
