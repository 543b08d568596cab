# Three control-plane machines that also run workloads. A dedicated disk isolates etcd from image
# pulls and workload logs. recipes/converged.yaml adds requests and limits, HAProxy behind a VIP, and
# priority for etcd's traffic.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: edge
  namespace: tenant-a
spec:
  version: v1.36.3
  topology: Converged
  controlPlane:
    machine:
      cpu: 8
      memory: 32Gi
      etcdDisk:
        size: 10Gi
