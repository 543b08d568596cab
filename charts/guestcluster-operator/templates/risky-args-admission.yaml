{{- if and .Values.admission.enabled .Values.admission.warnings }}
{{- $name := printf "%s-risky-args" (include "operator.name" .) }}
{{- $list := .Files.Get "files/risky-args.yaml" | fromYaml }}
{{- $keeps := printf "(before == after || flag[1] in %s && sets.contains(after.split(','), before.split(',')))" (toJson $list.additive) }}
# Warns of flags that end credentials or undo hardening, also in a new guest. It refuses nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [guestcluster.dev]
        apiVersions: [v1alpha1]
        resources: [guestclusters]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: changes
      expression: request.operation == 'CREATE' || object.metadata.generation != oldObject.metadata.generation
  variables:
    - name: status
      expression: "request.operation == 'CREATE' ? dyn({}) : dyn(oldObject).?status.orValue(dyn({}))"
    # Without a status, the guest may be about to take its machines back.
    - name: runs
      expression: >-
        request.operation == 'UPDATE' &&
        (variables.status.?observedGeneration.orValue(0) == 0 || variables.status.?initialised.orValue(true))
    # The effective spec is JSON, which CEL cannot parse.
    - name: classHardens
      expression: variables.status.?class.?effectiveSpec.orValue('').contains('"hardened":true')
    # This and the next two variables are pairs: before and after the edit.
    - name: specs
      expression: "[variables.runs ? dyn(oldObject.spec) : dyn({}), dyn(object.spec)]"
    - name: hardened
      expression: >-
        variables.specs.map(spec, spec.?security.?hardened.orValue(false) == true || has(spec.classRef) && variables.classHardens)
    - name: args
      expression: >-
        variables.specs.map(spec, {
        {{- range list "apiServer" "controllerManager" "scheduler" "etcd" }}
        '{{ . }}': dyn([spec.?controlPlane.?{{ . }}.?extraArgs.orValue({})]),
        {{- end }}
        'kubelet': dyn(([spec, spec.?controlPlane.orValue(dyn({}))] + spec.?workers.orValue([])).map(pool, pool.?node.?kubelet.?extraArgs.orValue({})))})
    - name: issuers
      expression: >-
        variables.specs.transformList(i, spec, string(variables.args[i].apiServer[0][?'service-account-issuer']
        .or({{ include "operator.celValue" "spec.security.serviceAccountIssuer" }})
        .orValue('https://kubernetes.default.svc.' + spec.?network.?dnsDomain.orValue('cluster.local'))))
    {{- range $index, $risk := $list.risks }}
    - name: flags{{ $index }}
      expression: >-
        {{ toJson $risk.flags }}.map(flag,
        {{ ternary "variables.hardened[1]" "variables.runs" $risk.hardening }} &&
        [variables.args.map(side, side[flag[0]].map(args, flag[1] in args, string(args[flag[1]])))].exists(values,
        {{- if $risk.hardening }}
        values[1].exists(after, !(variables.hardened[0] && after in values[0]) && [flag[2]].exists(before, !{{ $keeps }}))),
        {{- else }}
        values[0] != values[1] &&
        [values[0][?0].orValue(flag[2].replace('{issuer}', variables.issuers[0]))].exists(before, before != '' &&
        [values[1][?0].orValue(flag[2].replace('{issuer}', variables.issuers[1]))].exists(after, !{{ $keeps }}))),
        {{- end }}
        flag[0] + ' --' + flag[1])
    {{- end }}
  validations:
    {{- range $index, $risk := $list.risks }}
    - expression: size(variables.flags{{ $index }}) == 0
      messageExpression: >-
        'extraArgs changes ' + {{ include "operator.celNames" (print "variables.flags" $index) }} + {{ print ", which may " $risk.effect | quote }}
    {{- end }}
---
{{ include "operator.binding" (dict "root" . "name" $name "warns" true) }}
{{- end }}
