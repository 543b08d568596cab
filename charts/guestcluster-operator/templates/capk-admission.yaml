{{- if .Values.capkProvider.enabled }}
{{- $name := printf "%s-capk-templates" (include "operator.name" .) }}
# Machines are made from templates long after these were written: what can be told to be wrong is told
# to whom writes it.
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
    # Finalizers must come off whatever the object looks like.
    - name: stays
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
    # Cluster API tries a changed template by a dry run, which it must be able to.
    - expression: >-
        object.kind != 'KubevirtMachineTemplate' || request.operation == 'CREATE' ||
        request.?dryRun.orValue(false) || object.spec == oldObject.spec
      messageExpression: >-
        variables.name + " cannot be changed, since machines were made from it: make a template of another name, and
        refer to that one"
    # A virtual machine is written once. One that was refused is made from what is written next.
    - expression: >-
        object.kind != 'KubevirtMachine' || request.operation == 'CREATE' || oldObject.spec.?providerID.orValue('') == '' ||
        object.spec.virtualMachineTemplate == oldObject.spec.virtualMachineTemplate
      messageExpression: >-
        variables.name + " runs, and a change would have no effect on it: make a KubevirtMachineTemplate of another name,
        and refer to that one"
    - expression: >-
        isQuantity(variables.guest) && quantity(variables.guest).isGreaterThan(quantity('0'))
      messageExpression: >-
        variables.name + " has the memory " + variables.guest + " in domain.memory.guest: write a positive quantity,
        such as 4Gi"
    - expression: >-
        ['cores', 'sockets', 'threads'].all(key, variables.spec.domain.?cpu[?key].orValue(1) != 0)
      messageExpression: >-
        variables.name + " has no processor: write cores, sockets and threads of domain.cpu as 1 or more, or leave them
        out"
    - expression: >-
        variables.spec.?volumes.orValue([]).all(volume, volume.?containerDisk.?image.orValue('x') != '')
      messageExpression: >-
        variables.name + " has a containerDisk without an image: write one"
    - expression: >-
        variables.spec.?volumes.orValue([]).all(volume, volume.name != 'cloudinitvolume')
      messageExpression: >-
        variables.name + " has a volume cloudinitvolume, which is the name of the one with the first-boot document: choose
        another name"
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
