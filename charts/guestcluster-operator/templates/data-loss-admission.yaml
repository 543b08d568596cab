{{- /* CEL for the value at a path below an object. Absent, null and empty values are equal. */}}
{{- define "operator.celValue" -}}
optional.ofNonZeroValue({{ replace "." ".?" . }}.orValue(dyn('')))
{{- end }}

{{- /* CEL for the first names of a list. The API server cuts warnings that exceed 4 KiB together. */}}
{{- define "operator.celNames" -}}
{{ . }}.transformList(i, name, i <= 5, i < 5 ? string(name) : 'and ' + string(size({{ . }}) - 5) + ' more').join(', ')
{{- end }}

{{- if and .Values.admission.enabled .Values.admission.warnings }}
{{- $name := printf "%s-data-loss" (include "operator.name" .) }}

{{- /* What a machine is made from, by field, as CEL over `spec`, `pool` and the pool's `name`. */}}
{{- $inputs := dict }}
{{- range .Files.Get "files/rollout-fields.yaml" | fromYamlArray }}
{{- $field := regexReplaceAll "^(workers\\[\\]|controlPlane)[.]" . "" }}
{{- if hasPrefix "image." $field }}
{{- $_ := set $inputs $field (printf "%s.or(spec.?image)%s.orValue(null)" (include "operator.celValue" "pool.image") (replace "image." ".?" $field)) }}
{{- else if has . (list "imageRepository" "profile") }}
{{- $_ := set $inputs (print "spec." .) (printf "name == 'cp' ? spec.?%s : optional.none()" .) }}
{{- else if or (eq . $field) (eq $field "endpoint.host") }}
{{- $_ := set $inputs (print "spec." .) (include "operator.celValue" (print "spec." .)) }}
{{- else }}
{{- $_ := set $inputs $field (include "operator.celValue" (print "pool." $field)) }}
{{- end }}
{{- end }}
{{- /* These have several spellings, or affect machines only with some values. */}}
{{- $_ := set $inputs "machine" `pool.machine.transformMap(key, value,
  key == 'dedicatedCPU' ? value == false : optional.ofNonZeroValue(value).hasValue() && value != 'BIOS',
  key == 'cpu' ? dyn(int(value)) : key == 'memory' ? dyn(quantity(value)) : !key.contains('Disk') ? value :
  dyn((key == 'dataDisks' ? value : dyn([value])).transformMapEntry(i, disk, {disk.?name.orValue(''):
  disk.transformMap(k, v, k == 'size' ? dyn(quantity(v)) : v)})))` }}
{{- $_ := unset $inputs "maxPerHost" }}
{{- $_ := set $inputs "spec.maxPerHostPolicy" `spec.?maxPerHostPolicy.orValue(
  'maxPerHostPolicy=Enforce' in variables.status.?defaults.orValue([]) ? 'Enforce' : '') != 'Enforce' ? 1000 :
  (spec.workers.map(w, has(w.maxPerHost) && w.maxPerHost != null, int(w.maxPerHost)) + [1000]).min()` }}
{{- $_ := set $inputs "oidc" `pool.?oidc.orValue({}).transformMap(key, value, value != null && (key != 'groupsPrefix' ||
  value != ('controlPlane.oidc.groupsPrefix=oidc:' in variables.status.?defaults.orValue([]) ? 'oidc:' : '')), value)` }}
{{- $_ := set $inputs "spec.security.kubeletCertificates" (printf `%s
  .or(%s.optMap(on, dyn('Verified'))).optMap(mode, name == 'cp' ? mode : dyn(''))`
  (get $inputs "spec.security.kubeletCertificates") (get $inputs "spec.security.hardened")) }}
{{- $_ := set $inputs "spec.controlPlane.endpoint.type" "spec.?controlPlane.?endpoint.?type" }}
{{- $_ := set $inputs "spec.security.serviceAccountIssuer" "name == 'cp' ? spec.?security.?serviceAccountIssuer : optional.none()" }}
{{- $_ := set $inputs "encryptionAtRest" `name == 'cp' && (spec.?security.?hardened.orValue(false) ||
  pool.?encryptionAtRest.orValue('controlPlane.encryptionAtRest=true' in variables.status.?defaults.orValue([])))` }}
{{- $_ := set $inputs "spec.credentials.rotation" `spec.?credentials.?rotation.?step.orValue('') in
  (name == 'cp' ? ['Trust', 'Sign'] : ['Sign']) ? spec.credentials.rotation : null` }}
# Warns of edits that destroy data. It refuses nothing.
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
        operations: [UPDATE]
  matchConditions:
    - name: changes
      expression: object.metadata.generation != oldObject.metadata.generation
    # Until the operator has written the status, the guest may be about to take its machines back.
    - name: may-have-data
      expression: >-
        oldObject.?status.?observedGeneration.orValue(0) == 0 ||
        oldObject.?status.?initialised.orValue(true) || has(oldObject.status.restore)
  variables:
    - name: status
      expression: dyn(oldObject).?status.orValue(dyn({}))
    - name: autoscaled
      expression: >-
        variables.status.?workers.orValue([]).transformMapEntry(i, pool, has(pool.autoscaling), {pool.name: pool.autoscaling})
    {{- range $side := list "old" "new" }}
    - name: {{ $side }}
      expression: dyn({{ ternary "oldObject" "object" (eq $side "old") }}.spec)
    - name: {{ $side }}Pools
      expression: >-
        ([variables.{{ $side }}.controlPlane] + variables.{{ $side }}.workers).transformMapEntry(i, pool, {pool.?name.orValue('cp'): pool})
    - name: {{ $side }}Sizes
      expression: >-
        variables.{{ $side }}Pools.transformMap(name, pool, int(
        !has(pool.replicas) ? dyn(variables.{{ $side }}.profile == 'Lab' ? 1 :
        has(variables.{{ $side }}.classRef) ? int(variables.status.?controlPlane.?replicas.orValue(3)) : 3) :
        pool.?autoscaling.?maxReplicas.hasValue() ? dyn([int(pool.autoscaling.maxReplicas), [int(pool.replicas),
        int(variables.autoscaled[?name].or(variables.oldPools[?name]).orValue(pool).replicas)].max()].min()) :
        variables.autoscaled[?name].?minReplicas == pool.?replicas ? variables.autoscaled[name].replicas : pool.replicas))
    - name: {{ $side }}Inputs
      expression: >-
        [variables.{{ $side }}].map(spec, variables.{{ $side }}Pools.transformMap(name, pool, {
        {{- range $field, $value := $inputs }}
        '{{ $field }}': dyn({{ replace "\n " "" $value }}),
        {{- end }}
        }))[0]
    {{- end }}
    - name: running
      expression: (['cp'] + variables.old.workers.map(pool, string(pool.name))).filter(name, variables.oldSizes[name] > 0)
    - name: removed
      expression: variables.running.filter(name, !(name in variables.newPools))
    - name: kept
      expression: variables.running.filter(name, name in variables.newPools)
    # The effective spec is JSON, which CEL cannot parse. So any pool may have the class's disks.
    - name: classHasDisks
      expression: >-
        has(variables.old.classRef) && variables.status.?class.?effectiveSpec.orValue('').contains('"dataDisks":')
    - name: withDisks
      expression: >-
        variables.kept.filter(name, variables.classHasDisks || size(variables.oldPools[name].machine.?dataDisks.orValue([])) > 0)
    - name: shrunk
      expression: variables.withDisks.filter(name, variables.newSizes[name] < variables.oldSizes[name])
    - name: elastic
      expression: >-
        variables.withDisks.filter(name, variables.newPools[name].?autoscaling.?maxReplicas.hasValue() &&
        !variables.oldPools[name].?autoscaling.?maxReplicas.hasValue())
    - name: requests
      expression: >-
        [variables.old, variables.new].map(spec, timestamp({{ include "operator.celValue" "spec.rolloutAfter" }}.orValue('1970-01-01T00:00:00Z')))
    - name: causes
      expression: >-
        {{ keys $inputs | sortAlpha | toJson }}.filter(field,
        variables.withDisks.exists(name, variables.oldInputs[name][field] != variables.newInputs[name][field])) +
        (variables.requests[1] > variables.requests[0] ? ['spec.rolloutAfter'] : [])
    - name: replaced
      expression: >-
        variables.withDisks.filter(name,
        'spec.rolloutAfter' in variables.causes || variables.oldInputs[name] != variables.newInputs[name])
    - name: withoutImage
      expression: >-
        variables.kept.filter(name, !has(variables.new.classRef) &&
        (has(variables.oldPools[name].image) ? !has(variables.newPools[name].image) : !has(variables.new.image)) &&
        variables.oldInputs[name].exists(field, value, field.startsWith('image.') && value != null && variables.newInputs[name][field] != value))
    - name: pruned
      expression: >-
        variables.old.addons.?manifests.orValue([]).map(addon, addon.?prune.orValue(true) != false &&
        variables.new.addons.?manifests.orValue([]).all(other, other.?configMap != addon.?configMap || other.?secret != addon.?secret) &&
        variables.new.addons.?manifests.orValue([]).all(other, other.name != addon.name), addon.name)
    - name: backups
      expression: >-
        [variables.old, variables.new].map(spec, spec.?backup.?destination.hasValue() ? 12 :
        has(spec.backup) || 'backup.enabled=true' in variables.status.?defaults.orValue([]) ? 7 : 0)
    - name: keep
      expression: >-
        [int(variables.old.?backup.?keep.orValue(variables.backups[0])), int(variables.new.?backup.?keep.orValue(variables.backups[1]))]
  validations:
    - expression: size(variables.removed) == 0
      messageExpression: >-
        'this edit removes pool ' + {{ include "operator.celNames" "variables.removed" }} +
        ', which deletes the machines with all their disks. To keep a pool, list it in spec.workers'
    - expression: size(variables.shrunk) == 0
      messageExpression: >-
        'this edit shrinks pool ' + {{ include "operator.celNames" "variables.shrunk" }} +
        ', which deletes machines with any data disks that they have'
    - expression: >-
        size(variables.status.?revision.?waiting.orValue([])) == 0 ||
        variables.kept.all(name, variables.newSizes[name] >= variables.oldSizes[name])
      message: >-
        an earlier edit waits, and until it is rolled out or reverted, no pool shrinks below its running size. See the
        UpToDate condition
    # CEL has no clock, so it cannot tell whether the window is open.
    - expression: >-
        (size(variables.new.?maintenance.?windows.orValue([])) == 0 && !variables.new.?maintenance.?frozenUntil.hasValue() &&
        !variables.status.?class.?effectiveSpec.orValue('').matches('"(windows|frozenUntil)":')) ||
        variables.kept.all(name, variables.oldInputs[name] == variables.newInputs[name])
      message: >-
        this edit replaces machines, so it waits while the maintenance window is closed or a freeze lasts, and later
        edits of the control plane and pools wait with it. See the UpToDate condition
    - expression: size(variables.elastic) == 0
      messageExpression: >-
        'this edit autoscales pool ' + {{ include "operator.celNames" "variables.elastic" }} +
        ', so unneeded machines are deleted with any data disks that they have'
    - expression: size(variables.replaced) == 0
      messageExpression: >-
        'this edit ' + (has(variables.old.classRef) || has(variables.new.classRef) ? 'may replace' : 'replaces') +
        ' the machines of pool ' + {{ include "operator.celNames" "variables.replaced" }} +
        ', which deletes their data disks. It changes ' + {{ include "operator.celNames" "variables.causes" }}
    - expression: size(variables.withoutImage) == 0
      messageExpression: >-
        'this edit removes the image of pool ' + {{ include "operator.celNames" "variables.withoutImage" }} +
        ', which replaces the machines and all their disks. To keep them, set the image again'
    - expression: size(variables.pruned) == 0
      messageExpression: >-
        'this edit removes add-on ' + {{ include "operator.celNames" "variables.pruned" }} +
        ', and pruning deletes its objects'
    - expression: >-
        variables.new.?restore.?cancel.orValue(true) ||
        variables.new.restore.id == variables.old.?restore.?id.orValue(0) && !variables.old.restore.cancel ||
        variables.new.restore.id <= variables.status.?restore.?request.?id.orValue(0)
      messageExpression: >-
        'this edit starts a restore, which replaces the control-plane machines and the data of etcd' +
        (variables.new.restore.?volumes.orValue(false) ? ' and of the volumes' : '')
    # Retention spares the backups of an earlier destination.
    - expression: variables.backups[0] != variables.backups[1] || variables.keep[1] >= variables.keep[0]
      messageExpression: >-
        'this edit lowers spec.backup.keep, so retention deletes the scheduled backups beyond ' + string(variables.keep[1])
    - expression: >-
        variables.old.profile == 'Lab' || variables.new.profile != 'Lab' ||
        variables.new.deletion.?protected.hasValue() && (variables.backups[1] != 7 || variables.new.?backup.?enabled.hasValue())
      message: >-
        under the profile Lab, deletion protection and the built-in backups end. To keep them, set
        spec.deletion.protected and spec.backup.enabled to true
    - expression: >-
        [variables.old, variables.new].map(spec, spec.?loadBalancers.?enabled.orValue(has(spec.classRef) ||
        'loadBalancers.enabled=true' in variables.status.?defaults.orValue([])) == true) != [true, false]
      message: this edit turns off load balancers, so the guest's LoadBalancer Services lose their addresses
    - expression: variables.old.deletion.disks != 'Retain' || variables.new.deletion.disks == 'Retain'
      message: "this edit ends spec.deletion.disks: Retain, so deleting the guest will delete its disks and volumes"
---
{{ include "operator.binding" (dict "root" . "name" $name "warns" true) }}
---
# A fleet rollout edits no GuestCluster, so the warning comes with the edit of the class.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-classes
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [guestcluster.dev]
        apiVersions: [v1alpha1]
        resources: [guestclusterclasses]
        operations: [UPDATE]
  matchConditions:
    - name: has-guests
      expression: oldObject.?status.?guests.orValue(0) > 0
  variables:
    - name: old
      expression: dyn(oldObject.spec)
    - name: new
      expression: dyn(object.spec)
    - name: pools
      expression: >-
        [variables.old.?template.?controlPlane.orValue(dyn({})), variables.old.?workerTemplate.orValue(dyn({}))] +
        variables.old.?sizes.orValue([])
  validations:
    - expression: >-
        !variables.pools.exists(pool, size(pool.?machine.?dataDisks.orValue([])) > 0) ||
        variables.new.revision == variables.old.revision &&
        (!has(variables.new.imageRefresh) || variables.new.?imageRefresh == variables.old.?imageRefresh)
      message: a rollout of this edit may replace the machines of the class's guests, which deletes their data disks
    - expression: >-
        !variables.old.?template.?backup.hasValue() || !variables.new.?template.?backup.hasValue() ||
        variables.new.template.backup.?keep.orValue(has(variables.new.template.backup.destination) ? 12 : 7) >=
        variables.old.template.backup.?keep.orValue(has(variables.old.template.backup.destination) ? 12 : 7)
      message: this edit lowers spec.template.backup.keep, so a rollout deletes the guests' older scheduled backups
---
{{ include "operator.binding" (dict "root" . "name" (printf "%s-classes" $name) "warns" true) }}
{{- end }}
