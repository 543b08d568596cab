# A guest for hosts without the static CPU manager.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: dev
  namespace: tenant-a
spec:
  version: v1.36.3
  profile: Lab
  controlPlane:
    machine:
      dedicatedCPU: false
  workers:
    - name: general
      replicas: 2
      machine:
        dedicatedCPU: false
        # Each worker has 4 vCPUs and requests 1 CPU of its host.
        cpuOvercommit: 4
