{{- /* The policies of spec.deletion.protected. */}}

{{- define "operator.protection.guest" }}
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [guestcluster.dev]
        apiVersions: ["*"]
        resources: [guestclusters]
        operations: [DELETE]
  validations:
    - expression: >-
        !{{ include "operator.celProtected" "oldObject" }}
      reason: Forbidden
      messageExpression: >-
        "GuestCluster " + oldObject.metadata.name + " is protected from deletion; to unprotect it, " +
        {{ include "operator.celUnprotect" "oldObject" }}
{{- end }}

{{- define "operator.protection.namespace" }}
  # Namespaces without guests must stay deletable even if the CRDs are missing.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [DELETE]
  validations:
    - expression: >-
        !{{ include "operator.celProtected" "params" }}
      reason: Forbidden
      messageExpression: >-
        "GuestCluster " + params.metadata.name + " in this namespace is protected from deletion; to unprotect it, " +
        {{ include "operator.celUnprotect" "params" }}
{{- end }}

{{- define "operator.protection.machines" }}
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: guestcluster.dev/machine, operator: Exists}
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachines]
        operations: [DELETE]
  matchConditions:
    - name: is-of-the-guest
      expression: oldObject.metadata.labels[?'guestcluster.dev/cluster'].orValue('') == params.metadata.name
    {{- include "operator.unconfirmedDeletion" .root }}
  validations:
    - expression: >-
        !{{ include "operator.celProtected" "params" }}
      reason: Forbidden
      messageExpression: >-
        {{ include "operator.celLoses" "'the disks of its machine, and its guest is protected'" }}
{{- end }}

{{- define "operator.protection.pools" }}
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
    # Only an explicit false lifts the protection in the same edit.
    - name: is-protected
      expression: >-
        dyn(object).?spec.?deletion.?protected.orValue(dyn('')) != false &&
        ({{ include "operator.celProtected" "oldObject" }} || {{ include "operator.celProtected" "object" }})
  variables:
    - name: old
      expression: dyn(oldObject)
    # An autoscaler, a class or a drain can leave a pool with more machines than its spec has.
    - name: machines
      expression: >-
        variables.old.?status.?workers.orValue([]).transformMapEntry(i, pool, {string(pool.name): int(pool.?replicas.orValue(0))})
    - name: before
      expression: >-
        variables.old.spec.workers.transformMapEntry(i, pool, {string(pool.name): int(pool.replicas)})
    # The size that each pool can reach.
    - name: after
      expression: >-
        dyn(object).spec.workers.transformMapEntry(i, pool, {string(pool.name): int(pool.?autoscaling.?maxReplicas.orValue(pool.replicas))})
    # A restore that does not complete takes back the pools that its edit added. CEL cannot parse the JSON.
    - name: revert
      expression: >-
        variables.old.?status.?restore.?phase.orValue('') in ['CleaningUp', 'Completed'] &&
        variables.old.status.restore.request.id >= variables.old.spec.?restore.?id.orValue(0) ? '' :
        string({{ include "operator.celString" "variables.old.spec.?restore.?revertPatch" }})
    - name: removed
      expression: variables.old.spec.workers.map(pool, string(pool.name)).filter(name, !(name in variables.after))
    # While a rename waits, its old pool still runs, and its new one does not exist.
    - name: waiting
      expression: >-
        variables.old.?status.?revision.?waiting.orValue([]).map(path, string(path)).filter(path,
        path.startsWith('workers[') && path.endsWith(']')).map(path, path.substring(8, size(path) - 1))
    - name: omitted
      expression: >-
        variables.removed.filter(name, !(name in variables.waiting) &&
        variables.before[name] + variables.machines[?name].orValue(0) > 0 &&
        !(variables.revert.contains('"workers":') && !variables.revert.contains('"name":"' + name + '"'))) +
        variables.waiting.filter(name, size(variables.removed) > 0 && !(name in variables.after) &&
        variables.machines[?name].orValue(0) > 0)
    - name: added
      expression: >-
        variables.after.filter(name, (!(name in variables.before) || name in variables.waiting) &&
        !(name in variables.waiting && variables.machines[?name].orValue(0) > 0)).map(name, variables.after[name])
    - name: scaled
      expression: >-
        variables.old.?status.?workers.orValue([]).transformMapEntry(i, pool, {string(pool.name): int(pool.?autoscaling.?replicas.orValue(0))})
    - name: sizes
      expression: variables.omitted.map(name, [1, int(variables.before[?name].orValue(variables.machines[?name].orValue(0))), int(variables.scaled[?name].orValue(0))].max())
  validations:
    # In a rename, each omitted pool has a new one of its own that is at least as large.
    - expression: >-
        variables.sizes.all(least, size(variables.added.filter(n, n >= least)) >= size(variables.sizes.filter(n, n >= least)))
      reason: Forbidden
      messageExpression: >-
        "this edit omits pool " + variables.omitted.join(", ") + " of a protected guest, which deletes its machines with " +
        "all their disks. List it in spec.workers. To remove it, first set replicas: 0 without autoscaling, and wait " +
        "until its machines are gone, which an edit that waits postpones. To rename it, add a pool of at least its size in the same edit"
{{- end }}

{{- $guests := dict "apiVersion" "guestcluster.dev/v1alpha1" "kind" "GuestCluster" }}
{{- include "operator.guard" (dict "root" . "name" "deletion" "spec" "operator.protection.guest") }}
{{- include "operator.guard" (dict "root" . "name" "namespace-deletion" "spec" "operator.protection.namespace" "params" $guests) }}
{{- include "operator.guard" (dict "root" . "name" "machine-deletion" "spec" "operator.protection.machines" "params" $guests) }}
{{- include "operator.guard" (dict "root" . "name" "pool-deletion" "spec" "operator.protection.pools") }}
