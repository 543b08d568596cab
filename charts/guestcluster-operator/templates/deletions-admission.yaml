{{- /* These cover the only copy of a guest's data or keys. They guard against mistakes, and are no access control. */}}

{{- define "operator.onlyCopy.objects" }}
  # It matches every Secret and PVC, which must stay deletable.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: ["", apiextensions.k8s.io, cdi.kubevirt.io, kubevirt.io, snapshot.storage.k8s.io]
        apiVersions: ["*"]
        resources: [secrets, persistentvolumeclaims, customresourcedefinitions, datavolumes, virtualmachines, volumesnapshots]
        operations: [DELETE]
  matchConditions:
    {{- include "operator.unconfirmedDeletion" .root }}
  variables:
    - name: resource
      expression: request.resource.resource
    - name: labels
      expression: oldObject.metadata.?labels.orValue({})
    - name: isBackupStorage
      expression: variables.labels[?'guestcluster.dev/backup-storage'].orValue('') == 'true'
    {{- $crds := list "guestclusters.guestcluster.dev" }}
    {{- if .root.Values.capkProvider.enabled }}
    {{- $crds = concat $crds (list "kubevirtclusters.infrastructure.cluster.x-k8s.io" "kubevirtmachines.infrastructure.cluster.x-k8s.io") }}
    {{- end }}
    # Each request is judged alone, so any control-plane VM may be the one that costs the quorum.
    - name: loss
      expression: >-
        variables.resource == 'customresourcedefinitions' ?
        (oldObject.metadata.name in {{ toJson $crds }} ? 'every guest that it defines' : '') :
        variables.resource == 'secrets' ? (variables.isBackupStorage && dyn(oldObject).?data.?identity.hasValue() ?
        'the backups that its key encrypts, unless you have a copy' :
        variables.labels[?'guestcluster.dev/secret'].orValue('') == 'authority' ? 'keys that new machines and restores need' : '') :
        variables.resource == 'virtualmachines' ? ('guestcluster.dev/adopted' in variables.labels ||
        oldObject.metadata.?annotations[?'guestcluster.dev/unmanaged'].orValue('') == 'true' ||
        'guestcluster.dev/machine' in variables.labels && (variables.labels[?'guestcluster.dev/role'].orValue('') == 'control-plane' ||
        dyn(oldObject).?spec.?template.?spec.?volumes.orValue([])
        .exists(volume, volume.?dataVolume.?name.orValue('').startsWith(oldObject.metadata.name + '-data-'))) ?
        'the disks of its machine, which is replaced' : '') :
        variables.isBackupStorage ? 'the backups on it' :
        'guestcluster.dev/retained' in variables.labels ||
        variables.labels[?'guestcluster.dev/disk'].orValue('') in ['root', 'etcd', 'data', 'volume', 'backup', 'copy'] ?
        'the data of a guest' : ''
  validations:
    - expression: variables.loss == ''
      reason: Forbidden
      messageExpression: >-
        {{ include "operator.celLoses" "variables.loss" }}
{{- end }}

{{- /* Refuses to delete a namespace with a parameter for which `lasting` holds. */}}
{{- define "operator.onlyCopy.namespace" }}
  # Namespaces must stay deletable even if a CRD is missing.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [DELETE]
  matchConditions:
    {{- include "operator.unconfirmedDeletion" .root }}
  variables:
    - name: labels
      expression: params.metadata.?labels.orValue({})
    - name: annotations
      expression: params.metadata.?annotations.orValue({})
    - name: goesWithGuest
      expression: params.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == 'GuestCluster')
  validations:
    - expression: >-
        !({{ replace "\n " "" .lasting }}) ||
        {{ include "operator.celGivenUp" "params" }}
      reason: Forbidden
      messageExpression: >-
        {{ include "operator.celLoses" (printf "'%s ' + string(params.metadata.name) + ', %s'" .params.kind .why) }}
{{- end }}

{{- /* CEL cannot decode the keys, but adding one makes the value longer by at least 64 characters. */}}
{{- define "operator.onlyCopy.backupKey" }}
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
      expression: >-
        !{{ include "operator.celGivenUp" "object" }}
  variables:
    - name: keys
      expression: "[dyn(oldObject), dyn(object)].map(secret, secret.?data.?identity.orValue(''))"
  validations:
    - expression: variables.keys[0] == variables.keys[1] || variables.keys[0] == '' || size(variables.keys[1]) >= size(variables.keys[0]) + 64
      reason: Forbidden
      messageExpression: >-
        'this edit may remove a key from Secret ' + object.metadata.name + ', which loses the backups that it encrypts. ' +
        'Put a new key above the old one, or annotate the Secret with guestcluster.dev/allow-data-loss=true'
{{- end }}

{{- /* The start of a policy on an object that would take over a guest of its name. Only the Secrets' labels are read. */}}
{{- define "operator.onlyCopy.namesake" }}
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [{{ .group }}]
        apiVersions: ["*"]
        resources: [{{ .resource }}]
        operations: [CREATE]
  matchConditions:
    - name: has-the-name-of-the-guest
      expression: params.metadata.labels[?'guestcluster.dev/cluster'].orValue('') == object.metadata.name
    - name: is-not-allowed
      expression: >-
        !{{ include "operator.celGivenUp" "object" }}
{{- end }}

{{- /* A new GuestCluster takes back the machines of an orphaned one, and removes the pools that it lacks. */}}
{{- define "operator.onlyCopy.takeBack" }}
  {{- include "operator.onlyCopy.namesake" (dict "group" "guestcluster.dev" "resource" "guestclusters") }}
  variables:
    - name: pool
      expression: params.metadata.labels['guestcluster.dev/pool']
  validations:
    - expression: object.spec.?workers.orValue([]).exists(pool, pool.name == variables.pool)
      reason: Forbidden
      messageExpression: >-
        'the running guest ' + object.metadata.name + ' has pool ' + variables.pool +
        ', whose machines this manifest deletes with all their disks. List the pool in spec.workers, with replicas: 0 to remove it'
{{- end }}

{{- /* Cluster API becomes the owner of the Secrets with the names that it expects. Only `adopt --undo` means that. */}}
{{- define "operator.onlyCopy.clusterAPI" }}
  {{- include "operator.onlyCopy.namesake" (dict "group" "cluster.x-k8s.io" "resource" "clusters") }}
  validations:
    - expression: object.metadata.?annotations[?'cluster.x-k8s.io/paused'].orValue('') == 'kubectl-guestcluster-adopt'
      reason: Forbidden
      messageExpression: >-
        'Cluster ' + object.metadata.name + ' would take over the CAs of the guest of that name, and deleting it would ' +
        'delete them. Use another namespace or name. If the guest was adopted, stop applying its Cluster API manifests'
{{- end }}

{{- /* Only Off turns them off. `helm upgrade --reuse-values` keeps Audit, which was the default of 0.3.0. */}}
{{- $off := eq .Values.admission.deletions "Off" }}
{{- $secrets := dict "apiVersion" "v1" "kind" "Secret" }}
{{- $workers := dict "matchLabels" (dict "guestcluster.dev/secret" "user-data" "guestcluster.dev/role" "worker") }}
{{- $cas := dict "matchLabels" (dict "guestcluster.dev/secret" "authority") }}
{{- $backups := dict "matchLabels" (dict "guestcluster.dev/backup-storage" "true") }}
{{- $namespace := "operator.onlyCopy.namespace" }}
{{- range list
  (dict "name" "only-copy" "spec" "operator.onlyCopy.objects")
  (dict "name" "only-copy-backup-key" "spec" "operator.onlyCopy.backupKey")
  (dict "name" "only-copy-take-back" "spec" "operator.onlyCopy.takeBack" "params" $secrets "selector" $workers)
  (dict "name" "only-copy-cluster-api" "spec" "operator.onlyCopy.clusterAPI" "params" $secrets "selector" $cas)
  (dict "name" "namespace-guests" "spec" $namespace "params" (dict "apiVersion" "guestcluster.dev/v1alpha1" "kind" "GuestCluster")
    "why" "whose disks are to be retained"
    "lasting" "params.?spec.?deletion.?disks.orValue('') == 'Retain'")
  (dict "name" "namespace-orphans" "spec" $namespace "params" $secrets "selector" $cas
    "why" "which belongs to an orphaned guest"
    "lasting" "!has(params.metadata.ownerReferences)")
  (dict "name" "namespace-backup-keys" "spec" $namespace "params" $secrets "selector" $backups
    "why" "which holds a backup key"
    "lasting" "params.?data.?identity.hasValue() && !variables.goesWithGuest")
  (dict "name" "namespace-disks" "spec" $namespace "params" (dict "apiVersion" "v1" "kind" "PersistentVolumeClaim")
    "why" "which holds backups or a retained disk"
    "lasting" `!has(params.metadata.deletionTimestamp) && ('guestcluster.dev/retained' in variables.labels ||
  variables.labels[?'guestcluster.dev/backup-storage'].orValue('') == 'true' && !variables.goesWithGuest)`)
  (dict "name" "namespace-volumes" "spec" $namespace "params" (dict "apiVersion" "cdi.kubevirt.io/v1beta1" "kind" "DataVolume")
    "why" "which is a retained volume"
    "lasting" `'guestcluster.dev/retained' in variables.annotations ||
  variables.annotations[?'guestcluster.dev/reclaim-policy'].orValue('') == 'Retain'`)
}}
{{- include "operator.guard" (set (set . "root" $) "off" $off) }}
{{- end }}
