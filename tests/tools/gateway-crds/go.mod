module guestcluster.dev/tests/tools/gateway-crds

go 1.27.0

// Nothing is built from it: its CustomResourceDefinitions are read.
require sigs.k8s.io/gateway-api v1.5.1
