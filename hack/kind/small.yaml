# Shrinks the README's guest to fit 4 CPUs and 16 GiB. Its image, pinning and disks keep their defaults.
spec:
  profile: Lab
  controlPlane:
    replicas: 1
    machine: {cpu: 2, memory: 3Gi}
  workers:
    - name: general
      replicas: 1
      machine: {cpu: 1, memory: 2Gi}
