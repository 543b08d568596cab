# A production guest. docs/production.md creates its namespace and its two Secrets.
# Replace the example.com names, the client CIDR, the group, the region and the bucket.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: prod
  namespace: payments
spec:
  version: v1.36.3
  # These can never change, and must not overlap the infrastructure's.
  network:
    podCIDR: 10.200.0.0/16
    serviceCIDR: 10.201.0.0/16
  controlPlane:
    machine:
      # A dedicated disk, so that image pulls do not delay etcd's writes.
      etcdDisk: {size: 10Gi}
    endpoint:
      # Machines join through this name. Point it at Service prod-api within ten minutes of applying.
      host: prod.k8s.example.com
      # Allowed clients. The guest's own machines are always allowed.
      sourceRanges: [203.0.113.0/24]
    oidc:
      issuerURL: https://login.example.com
      clientID: kubernetes
      usernameClaim: email
      groupsClaim: groups
      # ca: PEM, only for a private CA
  security:
    hardened: true
    groupBindings:
      - {group: platform, clusterRole: cluster-admin}
  workers:
    - name: general
      replicas: 3
  backup:
    keySecret: backup-key
    # Needs a default VolumeSnapshotClass in the infrastructure cluster.
    volumeSnapshots: true
    destination:
      s3:
        endpoint: https://s3.example.com
        region: eu-west-1
        bucket: guest-backups
        credentialsSecret: backup-s3
