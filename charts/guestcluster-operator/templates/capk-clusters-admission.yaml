{{- if .Values.capkProvider.enabled }}
{{- $name := printf "%s-capk-clusters" (include "operator.name" .) }}
# Rejects Cluster API objects that cannot work on KubeVirt, which would otherwise fail at boot or
# silently. Objects of other providers are ignored.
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
      - apiGroups: [cluster.x-k8s.io]
        apiVersions: [v1beta2]
        resources: [clusters, machinedeployments]
        operations: [CREATE, UPDATE]
      - apiGroups: [controlplane.cluster.x-k8s.io]
        apiVersions: [v1beta2]
        resources: [kubeadmcontrolplanes]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: not-deleting
      expression: "!has(object.metadata.deletionTimestamp)"
    - name: runs-on-kubevirt
      expression: >-
        (object.kind == 'Cluster' ? object.spec.?infrastructureRef.?kind.orValue('') :
        object.kind == 'MachineDeployment' ? object.spec.template.spec.infrastructureRef.kind :
        object.spec.machineTemplate.spec.infrastructureRef.kind).startsWith('Kubevirt')
  variables:
    - name: name
      expression: "object.metadata.?name.orValue('')"
    - name: version
      expression: >-
        object.kind == 'Cluster' ? '' : object.kind == 'MachineDeployment' ?
        object.spec.template.spec.?version.orValue('') : object.spec.version
    - name: before
      expression: >-
        request.operation == 'CREATE' || object.kind == 'Cluster' ? '' : object.kind == 'MachineDeployment' ?
        oldObject.spec.template.spec.?version.orValue('') : oldObject.spec.version
  validations:
    # The API Service is named NAME-lb, and Service names are limited to 63 characters.
    - expression: >-
        object.kind != 'Cluster' || request.operation != 'CREATE' || size(variables.name) <= 60
      messageExpression: >-
        "Cluster name " + variables.name + " is too long for its API Service: use at most 60 characters"
    # At three minor releases a year, 1.50 is enough until 2030. With a nonexistent version, the VM
    # would boot and kubeadm would then fail.
    - expression: >-
        variables.version == '' || variables.version == variables.before || variables.version.matches('^v?1\\.([1-4]?[0-9]|50)\\.')
      messageExpression: >-
        object.kind + " " + variables.name + " has unknown Kubernetes version " + variables.version + ": use the
        version of its node image, such as v1.36.3"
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
