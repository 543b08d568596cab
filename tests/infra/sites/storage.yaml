# Models of storage drivers. CDI's modes are in pkg/storagecapabilities/storagecapabilities.go.

# Harvester's default class. Paths are in longhorn/longhorn-manager v1.12.1.
longhorn:
  provisioner: driver.longhorn.io
  parameters: {migratable: "true"}
  profile: [[ReadWriteMany, Block], [ReadWriteOnce, Block]]
  alsoAccepts: [[ReadWriteOnce, Filesystem]]
  # csi/controller_server.go binds a clone before it is filled. controller/volume_controller.go
  # deletes a volume's snapshots with it, and fails their clones.
  fillsClonesLater: true
  # webhook/resources/volumeattachment/validator.go refuses a third host.
  sharedReaders: {queue: 2}

# With DRBD, and without a VolumeSnapshotClass, so that CDI copies. Paths are in
# piraeusdatastore/linstor-csi v1.12.0.
linstor:
  provisioner: linstor.csi.linbit.com
  parameters: {linstor.csi.linbit.com/layerList: drbd storage}
  profile: &linstor [[ReadWriteMany, Block], [ReadWriteOnce, Block], [ReadWriteOnce, Filesystem]]
  alwaysCopies: true
  # pkg/utils/rwx_validation.go attaches nothing while two Pods that are no VM use the volume.
  sharedReaders: {deadlock: 1}

# Cozystack's class `local`.
linstor-local:
  provisioner: linstor.csi.linbit.com
  parameters: {linstor.csi.linbit.com/layerList: storage}
  profile: *linstor
  # pkg/driver/driver.go
  refuses: ReadWriteMany
  hostLocal: true

# CDI asks the driver for clones, which are complete when they bind.
ceph-rbd:
  provisioner: rook-ceph.rbd.csi.ceph.com
  profile: [[ReadWriteMany, Block], [ReadWriteOnce, Block], [ReadWriteOnce, Filesystem]]

# The default class of k3s, which is no CSI driver, and which CDI does not know.
local-path:
  provisioner: rancher.io/local-path
  alsoAccepts: [[ReadWriteOnce, Filesystem]]
  hostLocal: true
