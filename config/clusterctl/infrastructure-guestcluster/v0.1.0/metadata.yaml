# Which contract of Cluster API each series of releases serves: that of the kinds that it brings, which are those
# of CAPK 0.11.
apiVersion: clusterctl.cluster.x-k8s.io/v1alpha3
kind: Metadata
releaseSeries:
  - major: 0
    minor: 1
    contract: v1beta1
