{{- if and .Values.admission.enabled (ne .Values.admission.operator "Off") }}
{{- $name := printf "%s-writes" (include "operator.name" .) }}
# Confines the operator's writes, because RBAC cannot select namespaces by label.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    # Every write in the operator's ClusterRoles, except events and the kinds that it reconciles.
    resourceRules:
      {{- $exempt := list "guestcluster.dev" "infrastructure.cluster.x-k8s.io" "events.k8s.io" }}
      {{- $operations := dict "create" "CREATE" "update" "UPDATE" "patch" "UPDATE" "delete" "DELETE" "deletecollection" "DELETE" }}
      {{- range include (print .Template.BasePath "/roles.yaml") . | splitList "\n---\n" }}
      {{- $role := fromYaml . }}
      {{- range $role.rules }}
      {{- $writes := list }}
      {{- range .verbs }}
      {{- $writes = get $operations . | append $writes | compact | uniq }}
      {{- end }}
      {{- if and $writes (eq $role.kind "ClusterRole") (not (has (first .apiGroups) $exempt)) }}
      - apiGroups: {{ toJson .apiGroups }}
        apiVersions: ["*"]
        resources: {{ toJson .resources }}
        operations: {{ toJson $writes }}
      {{- end }}
      {{- end }}
      {{- end }}
  matchConditions:
    # Any namespace matches, because `clusterctl init --target-namespace` does not rewrite expressions.
    - name: is-operator
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:') &&
        request.userInfo.username.endsWith(':{{ include "operator.name" . }}')
  variables:
    - name: resource
      expression: request.resource.resource
    - name: new
      expression: dyn(object)
    - name: old
      expression: dyn(oldObject)
    - name: versions
      expression: "[variables.new, variables.old].filter(version, version != null)"
    - name: labels
      expression: variables.versions.map(version, version.metadata.?labels.orValue({}))
    - name: inScope
      expression: >-
        request.?namespace.orValue('') != '' && (request.namespace == request.userInfo.username.split(':')[2] ||
        namespaceObject.metadata.?labels[?'guestcluster.dev/guests'].orValue('') == 'true')
    # A guest must stay reachable and deletable if its namespace loses the label.
    - name: isManaged
      expression: >-
        (request.operation != 'CREATE' || variables.resource == 'migrationpolicies') &&
        variables.labels.all(labels, 'guestcluster.dev/cluster-uid' in labels || 'guestcluster.dev/image' in labels)
    # Cluster API's namespaces have no label, so its objects are recognized instead.
    - name: isClusterAPI
      {{- if .Values.capkProvider.enabled }}
      expression: >-
        variables.resource == 'secrets' ? variables.versions[0].metadata.name.endsWith('-userdata') :
        (request.operation != 'CREATE' || variables.resource in ['services', 'virtualmachines']) &&
        variables.labels.all(labels, 'cluster.x-k8s.io/cluster-name' in labels || 'guestcluster.dev/namespace' in labels)
      {{- else }}
      expression: "false"
      {{- end }}
    - name: pod
      expression: "variables.resource == 'deployments' ? variables.new.spec.template.spec : variables.new.spec"
    - name: isUnprivileged
      expression: >-
        !['hostNetwork', 'hostPID', 'hostIPC'].exists(key, variables.pod[?key].orValue(false)) &&
        variables.pod.?volumes.orValue([]).all(volume,
        has(volume.secret) || has(volume.emptyDir) || has(volume.persistentVolumeClaim)) &&
        ['containers', 'initContainers'].all(key, variables.pod[?key].orValue([]).all(container,
        !container.?securityContext.?allowPrivilegeEscalation.orValue(true) &&
        !container.?securityContext.?capabilities.?add.hasValue() &&
        !container.?ports.orValue([]).exists(port, has(port.hostPort))))
    - name: isCSI
      expression: variables.versions[0].metadata.name.endsWith('-guest-csi')
    - name: isAutoscaler
      expression: variables.versions[0].metadata.name.endsWith('-guest-autoscaler')
  validations:
    - expression: variables.resource == 'nodes' || variables.inScope || variables.isManaged || variables.isClusterAPI
      reason: Forbidden
      message: the operator may write only in its own namespace and in those labelled guestcluster.dev/guests=true
    # RBAC allows this only because OwnerReferencesPermissionEnforcement asks for it.
    - expression: >-
        request.operation != 'DELETE' || !(variables.resource in ['configmaps', 'persistentvolumeclaims']) ||
        (variables.resource == 'configmaps' && variables.isClusterAPI)
      reason: Forbidden
      message: the operator may change the owners of PVCs and ConfigMaps, but not delete them
    - expression: >-
        variables.resource != 'secrets' ||
        variables.versions.all(secret, secret.?type.orValue('') != 'kubernetes.io/service-account-token')
      reason: Forbidden
      message: the operator may not write ServiceAccount tokens
    - expression: >-
        variables.resource != 'pods' || request.operation != 'CREATE' || (
        !variables.new.spec.?automountServiceAccountToken.orValue(true) &&
        variables.new.spec.?serviceAccountName.orValue('default') == 'default' &&
        variables.isUnprivileged)
      reason: Forbidden
      message: >-
        the operator may create only Pods without tokens, privileges or host access, and with only Secret, emptyDir and
        PVC volumes: exclude them from sidecar injection
    - expression: variables.resource != 'pods' || request.operation != 'UPDATE' || variables.new.spec == variables.old.spec
      reason: Forbidden
      message: the operator may change only the metadata of Pods
    - expression: >-
        variables.resource != 'roles' || request.operation == 'DELETE' ||
        (request.operation == 'UPDATE' && variables.new.?rules == variables.old.?rules) ||
        (variables.isCSI && variables.new.rules.all(rule, rule.resources.all(resource,
        resource == 'persistentvolumeclaims' ? rule.verbs.all(verb, verb in ['get', 'create', 'patch']) :
        resource == 'datavolumes' ? rule.verbs.all(verb, verb in ['get', 'create', 'patch', 'delete']) :
        resource == 'volumesnapshots' ? rule.verbs.all(verb, verb in ['get', 'list', 'create', 'delete']) :
        resource in ['virtualmachines', 'virtualmachineinstances'] ? rule.verbs.all(verb, verb in ['get', 'list']) :
        resource.matches('/(add|remove)volume$') && has(rule.resourceNames)))) ||
        (variables.isAutoscaler && variables.new.rules.all(rule, rule.apiGroups == ['guestcluster.dev'] &&
        rule.resources.all(resource, resource in ['machines', 'machinesets', 'machinesets/scale']) &&
        rule.verbs.all(verb, verb in ['get', 'list', 'watch'] || (verb in ['patch', 'update'] && has(rule.resourceNames))))) ||
        variables.new.rules.all(rule, rule.verbs == ['get'] && has(rule.resourceNames) &&
        rule.resourceNames.all(name, name.endsWith('-kubeconfig')))
      reason: Forbidden
      message: the operator may grant only read access to kubeconfigs, and what a CSI controller or an autoscaler needs
    - expression: >-
        !(variables.resource in ['deployments', 'rolebindings', 'serviceaccounts']) ||
        variables.isCSI || variables.isAutoscaler || (request.operation == 'DELETE' && variables.isClusterAPI)
      reason: Forbidden
      message: the operator may write only the Deployment, RoleBinding and ServiceAccount of a CSI controller or an autoscaler
    - expression: >-
        variables.resource != 'rolebindings' || request.operation == 'DELETE' || (
        variables.new.roleRef.kind == 'Role' && variables.new.roleRef.name == request.name &&
        variables.new.?subjects.orValue([]).all(subject,
        subject.kind == 'ServiceAccount' && subject.name == request.name && subject['namespace'] == request.namespace))
      reason: Forbidden
      message: the operator may bind a CSI controller's Role only to its ServiceAccount
    - expression: >-
        variables.resource != 'deployments' || request.operation == 'DELETE' ||
        (variables.pod.?serviceAccountName.orValue('') == request.name && variables.isUnprivileged)
      reason: Forbidden
      message: the operator may run a CSI controller only under its own ServiceAccount, without privileges or host access
    - expression: >-
        variables.resource != 'networkpolicies' || (variables.labels.all(labels, 'guestcluster.dev/cluster-uid' in labels) &&
        (request.operation == 'DELETE' || variables.new.spec.?podSelector.?matchLabels[?'guestcluster.dev/cluster-uid'].hasValue()))
      reason: Forbidden
      message: the operator may write only the NetworkPolicies of guests
    - expression: >-
        variables.resource != 'nodes' || (
        ['labels', 'finalizers', 'ownerReferences'].all(key, variables.new.metadata[?key] == variables.old.metadata[?key]) &&
        variables.versions.all(node,
        node.spec.all(key, key == 'unschedulable' || variables.new.spec[?key] == variables.old.spec[?key]) &&
        node.metadata.?annotations.orValue({}).all(key, key.startsWith('guestcluster.dev/') ||
        variables.new.metadata.?annotations[?key] == variables.old.metadata.?annotations[?key])))
      reason: Forbidden
      message: the operator may only cordon and uncordon Nodes
---
{{ include "operator.binding" (dict "root" . "name" $name) }}
{{- end }}
