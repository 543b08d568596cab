# The objects of costs.rs: a guest, and what runs on its only worker.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata: {name: prod}
spec:
  version: v1.36.3
  image: {registry: "example.com/node:1"}
  workers:
    - name: db
      replicas: 1
      machine: {dataDisks: [{name: pg, size: 1Gi}]}
---
apiVersion: v1
kind: Node
metadata: {name: prod-db-1}
status: {conditions: [{type: Ready, status: "True"}]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: default}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: web, image: none}]}
---
apiVersion: v1
kind: Binding
metadata: {name: web}
target: {name: prod-db-1}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}
