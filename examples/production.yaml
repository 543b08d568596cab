# Common settings for a production guest.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: payments
  namespace: tenant-a
spec:
  tenant: payments
  version: v1.36.3
  controlPlane:
    replicas: 3
    machine:
      cpu: 4
      memory: 16Gi
      hugepages: 2Mi
      isolateEmulatorThread: true
      rootDisk:
        size: 40Gi
        storageClassName: fast
      # A dedicated disk, so that image pulls do not delay etcd's writes.
      etcdDisk:
        size: 10Gi
        storageClassName: fastest
    placement:
      nodeSelector:
        example.com/pool: virtualization
      tolerations:
        - key: example.com/virtualization
          operator: Exists
          effect: NoSchedule
    endpoint:
      type: LoadBalancer
      # Machines join through this DNS name. Point it at Service payments-api within ten minutes of
      # applying.
      host: payments.k8s.example.com
      certSANs: [payments.internal]
      # Allowed client CIDRs. The guest's own machines are always allowed.
      sourceRanges: [203.0.113.0/24]
    oidc:
      issuerURL: https://login.example.com
      clientID: kubernetes
      groupsClaim: groups
      groupsPrefix: "oidc:"
  security:
    # These two cannot be added later.
    hardened: true
    serviceAccountIssuer: https://oidc.example.com/{namespace}/{name}
    networkPolicies: true
    groupBindings:
      - {group: payments-admins, clusterRole: cluster-admin}
  workers:
    - name: general
      replicas: 5
      rollout:
        maxSurge: 25%
      machine:
        cpu: 8
        memory: 32Gi
    - name: batch
      replicas: 2
      labels:
        example.com/use: batch
      taints:
        - key: example.com/batch
          effect: NoSchedule
  network:
    podCIDR: 10.220.0.0/16
    serviceCIDR: 10.221.0.0/16
    # Every guest is isolated. This also closes etcd's ports to the infrastructure's Pods.
    isolation:
      enabled: true
    mtu:
      verify: true
  loadBalancers:
    enabled: true
    fixedAddresses: true
  # A default StorageClass in the guest, backed by the infrastructure cluster's.
  volumes:
    enabled: true
  deletion:
    protected: true
    disks: Retain
