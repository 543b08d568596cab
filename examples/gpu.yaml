# A general worker pool, and a pool with one passthrough GPU per machine.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: learning
  namespace: tenant-a
spec:
  version: v1.36.3
  # Your own node image, with the GPU's driver.
  image:
    registry: registry.example.com/guest/node:v1.36.3
  workers:
    - name: general
      replicas: 2
    - name: gpu
      replicas: 2
      devices:
        - deviceName: nvidia.com/GA102GL_A10
      labels:
        accelerator: a10
      rollout:
        maxSurge: 0
        maxUnavailable: 1
