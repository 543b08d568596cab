# Admits only Pods whose images come from listed registries, inside a guest. See docs/recipes.md.
# Applying this file creates a guest. For a running one, copy the fields into its own manifest.
apiVersion: v1
kind: ConfigMap
metadata:
  name: pod-images
  namespace: tenant-a
  labels:
    guestcluster.dev/addon: "true"
data:
  policy.yaml: |
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: pod-images}
    spec:
      matchConstraints:
        resourceRules:
          - apiGroups: [""]
            apiVersions: [v1]
            operations: [CREATE, UPDATE]
            resources: [pods, pods/ephemeralcontainers]
      matchConditions:
        # A static Pod runs even if its mirror Pod is refused, and kubeadm needs etcd's to join.
        - name: not-a-kubelet
          expression: "!('system:nodes' in request.userInfo.groups)"
      variables:
        # End each prefix with a slash. The last three hold the built-in components.
        - name: allowed
          expression: >-
            ['registry.example.com/', 'quay.io/prometheus/',
            'registry.k8s.io/', 'ghcr.io/flannel-io/', 'quay.io/kubevirt/']
        - name: images
          expression: >-
            [object, oldObject].map(pod, pod == null ? [] :
            pod.spec.containers.map(c, c.image) +
            pod.spec.?initContainers.orValue([]).map(c, c.image) +
            pod.spec.?ephemeralContainers.orValue([]).map(c, c.image) +
            pod.spec.?volumes.orValue([]).filter(v, has(v.image)).map(v, v.image.reference))
        # A Pod keeps the images that it has, so that its labels and finalizers stay editable.
        - name: refused
          expression: >-
            variables.images[0].filter(image, !(image in variables.images[1]) &&
            !variables.allowed.exists(prefix, image.startsWith(prefix)))
      validations:
        - expression: size(variables.refused) == 0
          reason: Forbidden
          messageExpression: >-
            'image ' + string(variables.refused[0]) + ' is not allowed: use one from ' + variables.allowed.join(', ')
    ---
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: {name: pod-images}
    spec:
      policyName: pod-images
      validationActions: [Deny]
---
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: restricted
  namespace: tenant-a
spec:
  version: v1.36.3
  workers:
    - {name: general, replicas: 3}
  addons:
    manifests:
      - {name: pod-images, configMap: pod-images}
