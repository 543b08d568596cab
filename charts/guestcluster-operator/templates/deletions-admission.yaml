{{- $mode := dig "deletions" "Audit" .Values.admission }}
{{- if and .Values.admission.enabled (or (eq $mode "Enforce") (and (eq $mode "Audit") (dig "warnings" true .Values.admission))) }}
{{- $name := printf "%s-only-copy" (include "operator.name" .) }}
{{- $allow := "guestcluster.dev/allow-data-loss" }}
# Covers the objects that hold the only copy of a guest's data or keys. It guards against mistakes, and
# is no access control.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  # It matches every Secret and PVC, which must stay deletable.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: ["", apiextensions.k8s.io, cdi.kubevirt.io, kubevirt.io]
        apiVersions: ["*"]
        resources: [namespaces, secrets, persistentvolumeclaims, customresourcedefinitions, datavolumes, virtualmachines]
        operations: [DELETE]
  matchConditions:
    # These only carry out a deletion that was admitted before.
    - name: is-no-controller
      expression: >-
        !request.userInfo.username.matches('^system:(kube-controller-manager|serviceaccount:(kube-system:(generic-garbage-collector|namespace-controller)|[^:]+:(cdi-sa|[-a-z0-9]+-guest-csi|{{ include "operator.name" . }})))$')
    - name: is-not-allowed
      expression: >-
        oldObject.metadata.?annotations[?'{{ $allow }}'].orValue('') != 'true' &&
        !oldObject.metadata.?labels[?'guestcluster.dev/gameday'].hasValue()
  variables:
    - name: resource
      expression: request.resource.resource
    - name: labels
      expression: oldObject.metadata.?labels.orValue({})
    - name: isBackupStorage
      expression: variables.labels[?'guestcluster.dev/backup-storage'].orValue('') == 'true'
    - name: loss
      expression: >-
        variables.resource == 'namespaces' ? (variables.labels[?'guestcluster.dev/guests'].orValue('') != 'true' ? '' :
        'any guests, retained disks, backup PVCs and backup keys in it') :
        variables.resource == 'customresourcedefinitions' ? (oldObject.metadata.name == 'guestclusters.guestcluster.dev'
        {{- if .Values.capkProvider.enabled }} || oldObject.metadata.name == 'kubevirtmachines.infrastructure.cluster.x-k8s.io'{{ end }} ?
        'every guest that it defines' : '') :
        variables.resource == 'secrets' ? (variables.isBackupStorage && dyn(oldObject).?data.?identity.hasValue() ?
        'the backups that its key encrypts, unless you have a copy' :
        variables.labels[?'guestcluster.dev/secret'].orValue('') == 'authority' ? 'keys that new machines and restores need' : '') :
        variables.resource == 'virtualmachines' ? ('guestcluster.dev/adopted' in variables.labels ||
        oldObject.metadata.?annotations[?'guestcluster.dev/unmanaged'].orValue('') == 'true' ||
        'guestcluster.dev/machine' in variables.labels && dyn(oldObject).?spec.?template.?spec.?volumes.orValue([])
        .exists(volume, volume.?dataVolume.?name.orValue('').startsWith(oldObject.metadata.name + '-data-')) ?
        'the disks of its machine, which is replaced' : '') :
        variables.isBackupStorage ? 'the backups on it' :
        variables.labels[?'guestcluster.dev/disk'].orValue('') in ['root', 'etcd', 'data', 'volume'] ? 'the data of a guest' : ''
  validations:
    - expression: variables.loss == ''
      reason: Forbidden
      messageExpression: >-
        'deleting ' + request.kind.kind + ' ' + oldObject.metadata.name + ' loses ' + variables.loss
        {{- if eq $mode "Enforce" }} + '. To allow that, annotate it with {{ $allow }}=true'{{ end }}
---
{{ include "operator.binding" (dict "root" . "name" $name "mode" $mode) }}
---
# CEL cannot decode the keys, but adding one makes the value longer by at least 64 characters.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-backup-key
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchLabels:
        guestcluster.dev/backup-storage: "true"
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [secrets]
        operations: [UPDATE]
  matchConditions:
    - name: is-not-allowed
      expression: object.metadata.?annotations[?'{{ $allow }}'].orValue('') != 'true'
  variables:
    - name: keys
      expression: "[dyn(oldObject), dyn(object)].map(secret, secret.?data.?identity.orValue(''))"
  validations:
    - expression: variables.keys[0] == variables.keys[1] || size(variables.keys[1]) >= size(variables.keys[0]) + 64
      reason: Forbidden
      messageExpression: >-
        'this edit may remove a key from Secret ' + object.metadata.name + ', which loses the backups that it encrypts. Put a new key above the old one'
        {{- if eq $mode "Enforce" }} + ', or annotate the Secret with {{ $allow }}=true'{{ end }}
---
{{ include "operator.binding" (dict "root" . "name" (printf "%s-backup-key" $name) "mode" $mode) }}
---
# A new GuestCluster takes back the machines of an orphaned one, and removes the pools that it lacks.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-take-back
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  # Each machine has a user-data Secret. Only its labels are read.
  paramKind:
    apiVersion: v1
    kind: Secret
  matchConstraints:
    resourceRules:
      - apiGroups: [guestcluster.dev]
        apiVersions: [v1alpha1]
        resources: [guestclusters]
        operations: [CREATE]
  matchConditions:
    - name: takes-the-machine-back
      expression: params.metadata.labels[?'guestcluster.dev/cluster'].orValue('') == object.metadata.name
    - name: is-not-allowed
      expression: object.metadata.?annotations[?'{{ $allow }}'].orValue('') != 'true'
  variables:
    - name: pool
      expression: params.metadata.labels['guestcluster.dev/pool']
  validations:
    - expression: object.spec.?workers.orValue([]).exists(pool, pool.name == variables.pool)
      reason: Forbidden
      messageExpression: >-
        'the running guest ' + object.metadata.name + ' has pool ' + variables.pool +
        ', whose machines this manifest deletes with all their disks. List the pool in spec.workers, with replicas: 0 to remove it'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-take-back
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-take-back
  validationActions: {{ ternary "[Audit, Warn]" "[Deny]" (eq $mode "Audit") }}
  paramRef:
    selector:
      matchLabels:
        guestcluster.dev/secret: user-data
        guestcluster.dev/role: worker
    parameterNotFoundAction: Allow
{{- end }}
