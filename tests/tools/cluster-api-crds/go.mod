module guestcluster.dev/tests/tools/cluster-api-crds

go 1.27.0

// Nothing is built from it: its CustomResourceDefinitions are read.
require sigs.k8s.io/cluster-api v1.14.2
