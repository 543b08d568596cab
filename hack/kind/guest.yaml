# The guest of smoke.sh if it is given a node image.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: smoke
  namespace: tenant-a
spec:
  version: v1.36.3
  image:
    registry: NODE_IMAGE
  profile: Lab
  controlPlane:
    replicas: 1
    machine: {cpu: 2, memory: 3Gi, dedicatedCPU: false, rootDisk: {size: 10Gi}}
  workers:
    - name: general
      replicas: 1
      machine: {cpu: 1, memory: 2Gi, dedicatedCPU: false, rootDisk: {size: 10Gi}}
