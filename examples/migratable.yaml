# Live-migratable machines, which need masquerade binding and ReadWriteMany disks.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: mobile
  namespace: tenant-a
spec:
  version: v1.36.3
  network:
    machine:
      binding: Masquerade
  controlPlane:
    machine:
      rootDisk:
        storageClassName: shared
        accessMode: ReadWriteMany
  workers:
    - name: general
      replicas: 3
      machine:
        rootDisk:
          storageClassName: shared
          accessMode: ReadWriteMany
  maintenance:
    migration:
      bandwidthPerMigration: 1Gi
