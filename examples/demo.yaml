# The smallest guest with a worker. `cargo xtask demo` applies it, with the version and the IMAGE
# of the node image that it built. A bake would need a mirror, because the demo has no route to the internet.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: demo
  namespace: demo
spec:
  version: v1.36.3
  image:
    registry: IMAGE
  controlPlane:
    replicas: 1
    machine:
      cpu: 2
      memory: 4Gi
  workers:
    - name: general
      replicas: 1
      machine:
        cpu: 2
        memory: 4Gi
