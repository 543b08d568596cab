{{- if and .Values.admission.enabled (ne .Values.admission.guests "Off") }}
{{- $name := printf "%s-guests" (include "operator.name" .) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels:
        guestcluster.dev/guests: "true"
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: [v1]
        resources: [virtualmachines]
        operations: [CREATE, UPDATE]
  matchConditions:
    # Never block finalizer removal.
    - name: not-deleting
      expression: "!has(object.metadata.deletionTimestamp)"
    # VMs that predate this policy are validated only when a relevant field changes.
    - name: changes
      expression: >-
        request.operation == 'CREATE' || object.spec.template != oldObject.spec.template ||
        ['tenant', 'cluster', 'role', 'profile', 'stable-address'].exists(key,
        object.metadata.?labels[?'guestcluster.dev/' + key] != oldObject.metadata.?labels[?'guestcluster.dev/' + key])
    # An adopted VM keeps its Cluster API template until it is replaced. Changes to its own labels and
    # its volumes are exempt; the fields below are not.
    - name: is-not-adopted
      expression: >-
        request.operation == 'CREATE' ||
        (object.metadata.?labels[?'guestcluster.dev/adopted'].orValue('') != 'true' &&
        oldObject.metadata.?labels[?'guestcluster.dev/adopted'].orValue('') != 'true') ||
        object.spec.template.?metadata.?labels != oldObject.spec.template.?metadata.?labels ||
        object.spec.template.spec.?affinity != oldObject.spec.template.spec.?affinity ||
        object.spec.template.spec.domain.?cpu != oldObject.spec.template.spec.domain.?cpu ||
        object.spec.template.spec.domain.?memory != oldObject.spec.template.spec.domain.?memory ||
        object.spec.template.spec.domain.?resources != oldObject.spec.template.spec.domain.?resources ||
        object.spec.template.spec.domain.?devices.?interfaces !=
        oldObject.spec.template.spec.domain.?devices.?interfaces
  variables:
    {{- $rules := dict "kind" "VirtualMachine" "spec" "object.spec.template.spec" }}
    {{- $_ := set $rules "labels" "object.spec.template.?metadata.?labels.orValue({})" }}
    {{- $_ := set $rules "labelFields" "both metadata.labels and spec.template.metadata.labels" }}
    {{- include "operator.guests.variables" $rules }}
  validations:
    {{- include "operator.guests.validations" $rules }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-instances
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels:
        guestcluster.dev/guests: "true"
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: [v1]
        resources: [virtualmachineinstances]
        operations: [CREATE]
  matchConditions:
    # Skip VMIs that virt-controller creates from a VM. The VM was already validated, and VMs that
    # predate this policy must be able to restart.
    - name: stands-alone
      expression: >-
        !(request.userInfo.username.matches('^system:serviceaccount:[^:]+:kubevirt-controller$') &&
        object.metadata.?ownerReferences.orValue([]).exists(owner,
        owner.kind == 'VirtualMachine' && owner.?controller.orValue(false)))
  variables:
    {{- $rules := dict "kind" "VirtualMachineInstance" "spec" "object.spec" }}
    {{- $_ := set $rules "labels" "object.metadata.?labels.orValue({})" }}
    {{- $_ := set $rules "labelFields" "metadata.labels" }}
    {{- include "operator.guests.variables" $rules }}
  validations:
    {{- include "operator.guests.validations" $rules }}
{{- range list $name (printf "%s-instances" $name) }}
---
{{ include "operator.binding" (dict "root" $ "name" .) }}
{{- end }}
{{- end }}
