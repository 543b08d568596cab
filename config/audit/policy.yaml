# Audit policy for the infrastructure cluster: records who accesses guest VMs, disks and keys.
# The first matching rule applies, so put these rules before broader ones of your own.
# Keep the level Metadata. A higher one would write keys and user-data to the log.
apiVersion: audit.k8s.io/v1
kind: Policy
rules:
  # All stages are logged, so that a session appears while it is still open.
  - level: Metadata
    resources:
      - group: subresources.kubevirt.io
      - group: ""
        resources: [pods/exec, pods/attach, pods/portforward, pods/ephemeralcontainers]
  - level: Metadata
    omitStages: [RequestReceived]
    resources:
      - group: ""
        resources: [secrets, pods/log]
  - level: Metadata
    omitStages: [RequestReceived]
    verbs: [create, update, patch, delete, deletecollection]
    resources:
      - group: snapshot.kubevirt.io
      - group: export.kubevirt.io
      - group: clone.kubevirt.io
      - group: backup.kubevirt.io
      - group: snapshot.storage.k8s.io
      - group: upload.cdi.kubevirt.io
      - group: kubevirt.io
        resources: [virtualmachines, virtualmachineinstances]
      - group: cdi.kubevirt.io
        resources: [datavolumes]
      - group: ""
        resources: [persistentvolumeclaims]
      - group: guestcluster.dev
      - group: rbac.authorization.k8s.io
