{{- if and .Values.admission.enabled (ne .Values.admission.tenants "Off") }}
{{- $name := printf "%s-classes" (include "operator.name" .) }}
# A rejected edit falls back to the spec in status.class. Until the operator has recorded one, an edit
# would become that spec.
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
      - apiGroups: [guestcluster.dev]
        apiVersions: [v1alpha1]
        resources: [guestclusters]
        operations: [UPDATE]
  matchConditions:
    - name: changes
      expression: object.metadata.generation != oldObject.metadata.generation
    - name: has-machines-but-no-recorded-spec
      expression: >-
        oldObject.?status.?controlPlane.?lastOrdinal.orValue(0) > 0 && !has(oldObject.status.class)
  variables:
    - name: hasClasses
      expression: "'guestcluster.dev/classes' in namespaceObject.metadata.?annotations.orValue({})"
    - name: specs
      expression: "[dyn(object.spec), dyn(oldObject.spec)]"
  validations:
    - expression: >-
        !variables.hasClasses ||
        variables.specs.all(spec, spec.all(key, key in ['paused', 'restore', 'rolloutAfter', 'deletion'] ||
        variables.specs.all(other, key in other && other[key] == spec[key])))
      reason: Forbidden
      message: "this namespace requires a class: wait until the operator has set status.class, then add spec.classRef"
---
{{ include "operator.binding" (dict "root" . "name" $name) }}
{{- end }}
