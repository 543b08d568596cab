# A single-node cluster for experiments. It does not tolerate a host failure.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: lab
  namespace: tenant-a
spec:
  version: v1.36.3
  profile: Lab
  topology: Converged
