{{- if .Values.capkProvider.enabled }}
{{- $name := printf "%s-capk-templates" (include "operator.name" .) }}
# Rejects invalid templates at apply time, rather than when a machine is later created from them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [infrastructure.cluster.x-k8s.io]
        apiVersions: [v1alpha1]
        resources: [kubevirtmachinetemplates, kubevirtmachines]
        operations: [CREATE, UPDATE]
  matchConditions:
    # Never block finalizer removal.
    - name: not-deleting
      expression: "!has(object.metadata.deletionTimestamp)"
    - name: changes
      expression: request.operation == 'CREATE' || object.spec != oldObject.spec
  variables:
    - name: machine
      expression: "object.kind == 'KubevirtMachineTemplate' ? object.spec.template.spec : object.spec"
    - name: spec
      expression: variables.machine.virtualMachineTemplate.spec.template.spec
    - name: name
      expression: "object.kind + ' ' + object.metadata.?name.orValue(object.metadata.?generateName.orValue(''))"
    - name: guest
      expression: "string(variables.spec.domain.?memory.?guest.orValue('1'))"
  validations:
    # Allow dry runs, which Cluster API uses to detect template changes.
    - expression: >-
        object.kind != 'KubevirtMachineTemplate' || request.operation == 'CREATE' ||
        request.?dryRun.orValue(false) || object.spec == oldObject.spec
      messageExpression: >-
        variables.name + " is immutable: create a new template and reference it instead"
    # The VM is never updated. Until it is provisioned, an invalid template can still be corrected.
    - expression: >-
        object.kind != 'KubevirtMachine' || request.operation == 'CREATE' || oldObject.spec.?providerID.orValue('') == '' ||
        object.spec.virtualMachineTemplate == oldObject.spec.virtualMachineTemplate
      messageExpression: >-
        variables.name + " is already provisioned, so spec.virtualMachineTemplate is immutable: create a new
        KubevirtMachineTemplate and reference it instead"
    - expression: >-
        isQuantity(variables.guest) && quantity(variables.guest).isGreaterThan(quantity('0'))
      messageExpression: >-
        variables.name + " has invalid domain.memory.guest " + variables.guest + ": use a positive quantity, such as
        4Gi"
    - expression: >-
        ['cores', 'sockets', 'threads'].all(key, variables.spec.domain.?cpu[?key].orValue(1) != 0)
      messageExpression: >-
        variables.name + " has no vCPUs: set cores, sockets and threads in domain.cpu to at least 1, or omit them"
    - expression: >-
        variables.spec.?volumes.orValue([]).all(volume, volume.?containerDisk.?image.orValue('x') != '')
      messageExpression: >-
        variables.name + " has a containerDisk without an image: set containerDisk.image"
    - expression: >-
        variables.spec.?volumes.orValue([]).all(volume, volume.name != 'cloudinitvolume')
      messageExpression: >-
        variables.name + " has a volume cloudinitvolume, a name reserved for the cloud-init disk: choose another
        name"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
