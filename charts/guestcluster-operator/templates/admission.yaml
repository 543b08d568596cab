{{- if .Values.admission.enabled }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "operator.name" . }}-deletion
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [guestcluster.dev]
        apiVersions: ["*"]
        resources: [guestclusters]
        operations: [DELETE]
  validations:
    - expression: "!(oldObject.?spec.?deletion.?protected.orValue(false))"
      reason: Forbidden
      messageExpression: >-
        "GuestCluster " + oldObject.metadata.name + " is protected from deletion; to unprotect it, run: kubectl -n "
        + oldObject.metadata.namespace + " patch guestcluster " + oldObject.metadata.name
        + " --type=merge -p '{\"spec\":{\"deletion\":{\"protected\":false}}}'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "operator.name" . }}-deletion
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  policyName: {{ include "operator.name" . }}-deletion
  validationActions: [Deny]
---
# Deleting the namespace would otherwise delete the VMs and disks of a protected GuestCluster.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "operator.name" . }}-namespace-deletion
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  # Namespaces without guests must stay deletable even if the CRDs are missing.
  failurePolicy: Ignore
  paramKind:
    apiVersion: guestcluster.dev/v1alpha1
    kind: GuestCluster
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [DELETE]
  validations:
    - expression: "!(params.?spec.?deletion.?protected.orValue(false))"
      reason: Forbidden
      messageExpression: >-
        "GuestCluster " + params.metadata.name + " in this namespace is protected from deletion; to unprotect it, run: kubectl -n "
        + params.metadata.namespace + " patch guestcluster " + params.metadata.name
        + " --type=merge -p '{\"spec\":{\"deletion\":{\"protected\":false}}}'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "operator.name" . }}-namespace-deletion
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  policyName: {{ include "operator.name" . }}-namespace-deletion
  validationActions: [Deny]
  # With no namespace set, this selects the GuestClusters in the namespace being deleted.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
{{- end }}
{{- if and .Values.admission.enabled (ne .Values.admission.guests "Off") }}
{{- $name := printf "%s-guests" (include "operator.name" .) }}
---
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
{{ include "operator.binding" (dict "root" $ "name" . "mode" $.Values.admission.guests) }}
{{- end }}
{{- end }}
