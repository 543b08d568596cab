{{/*
Renders a policy that protects data, with its binding. Both outlast the release, as the CRDs and the guests do. Takes a
dict with `root`, `name`, `spec` (the template of the policy's spec, which gets this dict) and optionally `off`, `params`
(a paramKind) and `selector`. The policy runs once for each such parameter in the request's namespace.

Helm never deletes what it was told to keep, so an upgrade that turns the policy off unbinds and releases it instead.
*/}}
{{- define "operator.guard" }}
{{- $on := and .root.Values.admission.enabled (not .off) }}
{{- if or $on .root.Release.IsUpgrade }}
{{- $name := printf "%s-%s" (include "operator.name" .root) .name }}
{{- range $kind := list "ValidatingAdmissionPolicy" "ValidatingAdmissionPolicyBinding" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" $.root | nindent 4 }}
  {{- if $on }}
  annotations:
    argocd.argoproj.io/sync-options: Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  {{- end }}
spec:
  {{- if eq $kind "ValidatingAdmissionPolicy" }}
  {{- with $.params }}
  paramKind: {{ toJson . }}
  {{- end }}
  {{- include $.spec $ }}
  {{- else }}
  policyName: {{ $name }}
  validationActions: [Deny]
  {{- if $.params }}
  paramRef:
    selector: {{ $.selector | default dict | toJson }}
    parameterNotFoundAction: Allow
  {{- end }}
  {{- if not $on }}
  matchResources:
    objectSelector:
      matchExpressions:
        - {key: guestcluster.dev/never, operator: Exists}
        - {key: guestcluster.dev/never, operator: DoesNotExist}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* CEL for whether a GuestCluster is protected. It must agree with GuestCluster::is_protected. */}}
{{- define "operator.celProtected" -}}
([dyn(dyn({{ . }}).?spec.?deletion.?protected.orValue(null)), dyn(dyn({{ . }}).?status.?class.?protected.orValue(null)), dyn(dyn({{ . }}).?spec.?profile.orValue('') != 'Lab')].filter(setting, setting != null)[0] == true)
{{- end }}

{{/* CEL for the end of a message: the command that unprotects a GuestCluster. */}}
{{- define "operator.celUnprotect" -}}
"run: kubectl -n " + string({{ . }}.metadata.namespace) + " patch guestcluster " + string({{ . }}.metadata.name) + " --type=merge -p '{\"spec\":{\"deletion\":{\"protected\":false}}}'"
{{- end }}

{{/* CEL for whether the user has given up an object's data. A game day's objects are disposable. */}}
{{- define "operator.celGivenUp" -}}
({{ . }}.metadata.?annotations[?'guestcluster.dev/allow-data-loss'].orValue('') == 'true' || {{ . }}.metadata.?labels[?'guestcluster.dev/gameday'].hasValue())
{{- end }}

{{/* The matchConditions of a deletion that a user has not confirmed. Takes the chart's root. */}}
{{- define "operator.unconfirmedDeletion" }}
    # These only carry out a deletion that was admitted before.
    - name: is-no-controller
      expression: >-
        !request.userInfo.username.matches('^system:(kube-controller-manager|serviceaccount:(kube-system:(generic-garbage-collector|namespace-controller)|[^:]+:(cdi-sa|[-a-z0-9]+-guest-csi|{{ include "operator.name" . }})))$')
    - name: is-not-allowed
      expression: >-
        !has(oldObject.metadata.deletionTimestamp) && !{{ include "operator.celGivenUp" "oldObject" }}
{{- end }}

{{/* CEL for the message of such a deletion. Takes CEL for what it loses. */}}
{{- define "operator.celLoses" -}}
'deleting ' + request.kind.kind + ' ' + string(oldObject.metadata.name) + ' loses ' + {{ . }} + '. To allow that, run: kubectl ' + (has(oldObject.metadata.namespace) ? '-n ' + string(oldObject.metadata.namespace) + ' ' : '') + 'annotate ' + request.resource.resource + ' ' + string(oldObject.metadata.name) + ' guestcluster.dev/allow-data-loss=true'
{{- end }}
