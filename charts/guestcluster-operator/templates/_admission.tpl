{{/* The binding of a policy. Takes a dict with `root`, `name` and, for a policy that only advises, `warns`. */}}
{{- define "operator.binding" -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ .name }}
  labels:
    {{- include "operator.labels" .root | nindent 4 }}
spec:
  policyName: {{ .name }}
  validationActions: {{ ternary "[Audit, Warn]" "[Deny]" (eq .warns true) }}
{{- end }}

{{/* CEL for the value of an optional string, or '' if it is absent or null. */}}
{{- define "operator.celString" -}}
optional.ofNonZeroValue({{ . }}.orValue('')).orValue('')
{{- end }}

{{/*
The common start of the tenant policies. The variables `spec` and `pools` describe the new object, and `oldSpec` and
`oldPools` the stored one. A CAPK machine counts as one unnamed pool.
*/}}
{{- define "operator.tenants.match" }}
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [guestcluster.dev]
        apiVersions: [v1alpha1]
        resources: [guestclusters]
        operations: [CREATE, UPDATE]
      {{- if .Values.capkProvider.enabled }}
      - apiGroups: [infrastructure.cluster.x-k8s.io]
        apiVersions: [v1alpha1]
        resources: [kubevirtmachinetemplates, kubevirtmachines]
        operations: [CREATE, UPDATE]
      {{- end }}
  matchConditions:
    - name: changes
      expression: request.operation == 'CREATE' || object.metadata.generation != oldObject.metadata.generation
  variables:
    # Cluster API's controllers copy templates that were already checked. They may do so in every namespace.
    - name: privileged
      expression: >-
        authorizer.group('guestcluster.dev').resource('privileges').check('use').allowed() ||
        (object.kind != 'GuestCluster' &&
        authorizer.group(request.resource.group).resource(request.resource.resource).check('create').allowed())
    - name: spec
      expression: dyn(object).?spec.orValue(dyn({}))
    - name: oldSpec
      expression: "request.operation == 'CREATE' ? dyn({}) : dyn(oldObject).?spec.orValue(dyn({}))"
    {{- range $name, $spec := dict "pools" "variables.spec" "oldPools" "variables.oldSpec" }}
    - name: {{ $name }}
      expression: >-
        object.kind == 'GuestCluster' ?
        dyn([{{ $spec }}.?controlPlane.orValue({})] + {{ $spec }}.?workers.orValue([])) :
        dyn([{{ $spec }}.?template.?spec.orValue({{ $spec }}).?virtualMachineTemplate.?spec.?template.?spec.orValue({})]
        .map(vmi, {'machine': vmi, 'placement': vmi}))
    {{- end }}
{{- end }}
