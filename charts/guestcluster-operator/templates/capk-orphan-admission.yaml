{{- if .Values.capkProvider.enabled }}
{{- $name := printf "%s-capk-orphan" (include "operator.name" .) }}
# Cluster API deletes infrastructure whatever the propagation policy. VMs have no owner reference, so
# the provider could not detect orphaning once the garbage collector has removed its finalizer.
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
        resources: [clusters, machinedeployments, machines]
        operations: [DELETE]
      - apiGroups: [controlplane.cluster.x-k8s.io]
        apiVersions: [v1beta2]
        resources: [kubeadmcontrolplanes]
        operations: [DELETE]
      - apiGroups: [infrastructure.cluster.x-k8s.io]
        apiVersions: ["*"]
        resources: [kubevirtclusters, kubevirtmachines]
        operations: [DELETE]
  matchConditions:
    - name: orphans
      expression: >-
        request.options.?propagationPolicy.orValue('') == 'Orphan' || request.options.?orphanDependents.orValue(false)
    - name: runs-on-kubevirt
      expression: >-
        oldObject.?spec.?infrastructureRef.or(oldObject.?spec.?template.?spec.?infrastructureRef)
        .or(oldObject.?spec.?machineTemplate.?spec.?infrastructureRef).?kind.orValue(oldObject.kind).startsWith('Kubevirt')
  validations:
    - expression: >-
        !has(oldObject.metadata.finalizers) || (oldObject.kind == 'Cluster' && oldObject.?spec.?paused.orValue(false)) ||
        oldObject.metadata.?annotations[?'cluster.x-k8s.io/paused'].hasValue()
      reason: Forbidden
      messageExpression: >-
        "--cascade=orphan would not keep the infrastructure of " + oldObject.kind + " " + oldObject.metadata.name
        + ": first annotate it with cluster.x-k8s.io/paused and remove its finalizers"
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
