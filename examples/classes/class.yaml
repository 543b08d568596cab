# What a platform team offers: versions, sizes, fixed settings, bounds and a quota.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestClusterClass
metadata:
  name: standard
spec:
  revision: "1"
  defaultVersion: v1.36.3
  versions:
    - version: v1.36.3
    - version: v1.35.6
  template:
    controlPlane:
      machine: {cpu: 2, memory: 4Gi}
      encryptionAtRest: true
    security:
      hardened: true
      networkPolicies: true
      serviceAccountIssuer: https://oidc.example.com/{namespace}/{name}
    loadBalancers:
      fixedAddresses: true
  workerTemplate:
    drainTimeoutSeconds: 600
  sizes:
    - name: small
      machine: {cpu: 2, memory: 4Gi}
    - name: large
      machine: {cpu: 8, memory: 32Gi}
  allowedOverrides:
    - path: controlPlane.replicas
      max: 3
    - path: controlPlane.oidc
    - path: security.groupBindings
    - path: node.sshAuthorizedKeys
    - path: workers[].machine.rootDisk.size
      max: 200Gi
    - path: workers[].machine.annotations
      keys: [example.com/*]
    - path: workers[].placement.tolerations[].key
      values: [example.com/batch]
  quota: {guests: 5, cpu: 64, memory: 256Gi}
---
# Every guest in this namespace must use the class, and counts against the quota of tenant acme.
apiVersion: v1
kind: Namespace
metadata:
  name: acme-prod
  labels:
    guestcluster.dev/guests: "true"
    guestcluster.dev/tenant: acme
  annotations:
    guestcluster.dev/classes: standard
