# Three control-plane machines on three hosts, three workers, an endpoint and a kubeconfig.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: prod
  namespace: tenant-a
spec:
  version: v1.36.3
  workers:
    - name: general
      replicas: 3
