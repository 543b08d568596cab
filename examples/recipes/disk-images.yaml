# Admits only disk images from listed sources, in the infrastructure cluster's guest namespaces.
# See docs/recipes.md.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: disk-images
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [cdi.kubevirt.io]
        apiVersions: [v1beta1]
        operations: [CREATE]
        resources: [datavolumes]
      - apiGroups: [kubevirt.io]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [virtualmachineinstances]
  variables:
    # End each prefix with a slash. The last one holds the base of baked images.
    - name: allowed
      expression: >-
        ['docker://registry.example.com/', 'https://images.example.com/', 'docker://quay.io/containerdisks/']
    - name: spec
      expression: dyn(object).spec
    # Blank disks and clones import nothing. A source without a URL, such as an upload, is refused.
    - name: imports
      expression: >-
        variables.spec.?source.orValue({}).filter(kind, !(kind in ['blank', 'pvc', 'snapshot']))
        .map(kind, string(variables.spec.source[kind].?url.orValue(kind)))
    - name: containers
      expression: >-
        (variables.spec.?volumes.orValue([]).map(volume, volume.?containerDisk) +
        [variables.spec.?domain.?firmware.?kernelBoot.?container])
        .filter(found, found.hasValue()).map(found, 'docker://' + string(found.value().image))
    - name: refused
      expression: >-
        (variables.imports + variables.containers)
        .filter(url, !variables.allowed.exists(prefix, url.startsWith(prefix)))
  validations:
    - expression: size(variables.refused) == 0
      reason: Forbidden
      messageExpression: >-
        'source ' + string(variables.refused[0]) + ' is not allowed: use one from ' + variables.allowed.join(', ')
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: disk-images
spec:
  policyName: disk-images
  validationActions: [Deny]
  matchResources:
    namespaceSelector:
      matchLabels:
        guestcluster.dev/guests: "true"
