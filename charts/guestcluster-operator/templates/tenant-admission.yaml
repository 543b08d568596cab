{{- /* CEL for an IPv4 address as a number. */}}
{{- define "operator.celAddress" -}}
{{ . }}.split('.').transformList(i, part, int(part) * [16777216, 65536, 256, 1][i]).sum()
{{- end }}

{{- if and .Values.admission.enabled (ne .Values.admission.tenants "Off") }}
{{- $name := printf "%s-tenants" (include "operator.name" .) }}
{{- $priority := .Values.admission.tenantLimits.maxPriority | int64 }}
{{- $bandwidth := .Values.admission.tenantLimits.maxMigrationBandwidth }}
{{- $validity := .Values.admission.tenantLimits.minCertificateValidity }}
{{- $allowed := .Values.loadBalancers.allowedAnnotations | default list | toJson }}
# Reserves for administrators the settings that affect other tenants. Unchanged values always pass.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  {{- include "operator.tenants.match" . }}
    - name: bandwidth
      expression: {{ include "operator.celString" "variables.spec.?maintenance.?migration.?bandwidthPerMigration" }}
    - name: validity
      expression: variables.spec.?controlPlane.?certificateValidityPeriod.orValue('')
    {{- range $variable, $prefix := dict "new" (list "spec" "pools") "old" (list "oldSpec" "oldPools") }}
    - name: {{ $variable }}Images
      expression: >-
        ([variables.{{ first $prefix }}] + variables.{{ last $prefix }}).map(owner, has(owner.image) && owner.image != null, owner.image)
    # Each pull Secret, with the server that receives it.
    - name: {{ $variable }}Pulls
      expression: >-
        variables.{{ $variable }}Images.map(image, {{ include "operator.celString" "image.?pullSecret" }} != '', [
        string(image.pullSecret),
        {{ include "operator.celString" "image.?registry" }}.find('^[^/]*') +
        image.?http.?url.orValue('').find('^[a-z]+://[^/]*')])
    {{- end }}
    {{- range $variable, $spec := dict "endpoint" "spec" "oldEndpoint" "oldSpec" }}
    - name: {{ $variable }}
      expression: variables.{{ $spec }}.?controlPlane.?endpoint.?annotations.orValue({})
    {{- end }}
    - name: allowedKeys
      expression: >-
        '^(' + ({{ $allowed }} + ['']).map(key, key.replace('.', '[.]').replace('*', '.*')).join('|') + ')$'
    # Each entry is an address, a CIDR or FIRST-LAST.
    - name: ranges
      expression: >-
        namespaceObject.metadata.?annotations[?'guestcluster.dev/load-balancer-addresses'].orValue('').replace(' ', '').split(',')
    - name: refusedKeys
      expression: >-
        variables.endpoint.filter(key, variables.endpoint[?key] != variables.oldEndpoint[?key] && !key.matches(variables.allowedKeys) &&
        !(key.matches('^((metallb[.]io|metallb[.]universe[.]tf)/loadBalancerIPs|kube-vip[.]io/loadbalancerIPs|lbipam[.]cilium[.]io/ips|io[.]cilium/lb-ipam-ips)$') &&
        string(variables.endpoint[key]).replace(' ', '').split(',').all(address, isIP(address) && ip(address).family() == 4 &&
        variables.ranges.exists(range, isCIDR(range) ? cidr(range) == cidr(range).masked() && cidr(range).containsIP(address) :
        [range.split('-')].exists(ends, size(ends) <= 2 && ends.all(end, isIP(end) && ip(end).family() == 4) &&
        [ends[0], address, ends[size(ends) - 1]].map(text, {{ include "operator.celAddress" "text" }}).isSorted())))))
        .map(key, string(key))
  validations:
    - expression: size(variables.refusedKeys) == 0 || variables.privileged
      reason: Forbidden
      messageExpression: >-
        'only an administrator may set the endpoint annotation ' + variables.refusedKeys[0] + ': remove it, or ask to have ' +
        'its key in the chart value loadBalancers.allowedAnnotations, or its address in the annotation ' +
        'guestcluster.dev/load-balancer-addresses of the namespace'
    # These reach the launcher Pod, for which external-dns publishes a name, or Kube-OVN or another IPAM picks an address.
    - expression: >-
        variables.pools.all(pool, pool.?machine.?annotations.orValue({}).all(key,
        !key.matches('^(external-dns[.]|ipam[.])|[.]kubernetes[.]io/(ip_address|ip_pool|mac_address|logical_switch|eip|snat)$') ||
        variables.oldPools.exists(old, old.?name == pool.?name && old.?machine.?annotations[?key] == pool.machine.annotations[?key]))) ||
        variables.privileged
      reason: Forbidden
      message: "only an administrator may choose a machine's address or DNS name: remove that key from machine.annotations"
    - expression: >-
        variables.pools.all(pool,
        variables.oldPools.exists(old, old.?name == pool.?name && old.?placement == pool.?placement) ||
        pool.?placement.?tolerations.orValue([]).all(toleration,
        !{{ include "operator.celString" "toleration.?key" }}.matches(
        '^(|CriticalAddonsOnly|kubevirt.io/drain|node.kubernetes.io/(unschedulable|out-of-service)|node-role.kubernetes.io/(control-plane|master))$') ||
        variables.oldPools.exists(old, old.?name == pool.?name && toleration in old.?placement.?tolerations.orValue([])))) ||
        variables.privileged
      reason: Forbidden
      message: >-
        only an administrator may tolerate all taints, or those of cordoned, fenced or control-plane hosts: name the
        key of your hosts' taint
    - expression: >-
        variables.bandwidth == '' ||
        variables.bandwidth == variables.oldSpec.?maintenance.?migration.?bandwidthPerMigration.orValue('') ||
        !quantity(variables.bandwidth).isGreaterThan(quantity('{{ $bandwidth }}')) || variables.privileged
      reason: Forbidden
      message: "only an administrator may set bandwidthPerMigration above {{ $bandwidth }}: lower or remove it"
    - expression: >-
        variables.validity == variables.oldSpec.?controlPlane.?certificateValidityPeriod.orValue('') ||
        duration(variables.validity) >= duration('{{ $validity }}') || variables.privileged
      reason: Forbidden
      message: "only an administrator may set certificateValidityPeriod below {{ $validity }}: raise or remove it"
    # NetworkPolicies add up, so these rules would override an administrator's default deny.
    - expression: >-
        (['allowFrom', 'allowTo'].all(key, variables.spec.?network.?isolation[?key].orValue([]).all(rule,
        rule in variables.oldSpec.?network.?isolation[?key].orValue([]))) &&
        (!variables.spec.?network.?isolation.?restrictEgress.orValue(false) ||
        variables.oldSpec.?network.?isolation.?restrictEgress.orValue(false))) || variables.privileged
      reason: Forbidden
      message: only an administrator may add allowFrom, allowTo or restrictEgress to network.isolation
    # Matching by name also covers retained disks and those that do not exist yet.
    - expression: >-
        variables.newImages.all(image,
        !image.?pvc.?name.orValue('').matches('^[a-z][^.]*-[a-z][^.]*-[1-9][0-9]*-(root|etcd|data-.+)$|-pv-[0-9a-f]{28}$') ||
        variables.oldImages.exists(old, old.?pvc == image.?pvc)) || variables.privileged
      reason: Forbidden
      message: >-
        only an administrator may use a machine's disk as an image: set image.pvc to a PVC that is not named
        CLUSTER-POOL-N-root, -etcd or -data-NAME, or CLUSTER-pv-ID
    - expression: >-
        variables.newPulls.all(pull, pull in variables.oldPulls ||
        authorizer.group('').resource('secrets').namespace(request.namespace).name(pull[0]).check('get').allowed())
      reason: Forbidden
      message: >-
        image.pullSecret is sent to the image's server, so changing either needs permission to get that Secret: ask an
        administrator
---
{{ include "operator.binding" (dict "root" . "name" $name) }}
---
# Runs once for each PriorityClass.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-priority
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  paramKind:
    apiVersion: scheduling.k8s.io/v1
    kind: PriorityClass
  {{- include "operator.tenants.match" . }}
    - name: class
      expression: params.metadata.name
    - name: isControlPlaneClass
      expression: variables.class == 'guestcluster-control-plane'
  validations:
    - expression: >-
        (params.value <= {{ $priority }} && !variables.isControlPlaneClass) ||
        variables.pools.all(pool, pool.?machine.?priorityClassName.orValue('') != variables.class ||
        (variables.isControlPlaneClass && object.kind == 'GuestCluster' && !has(pool.name)) ||
        variables.oldPools.exists(old, old.?name == pool.?name &&
        old.?machine.?priorityClassName.orValue('') == variables.class)) || variables.privileged
      reason: Forbidden
      messageExpression: >-
        "only an administrator may use PriorityClass " + string(variables.class) + " here: remove priorityClassName, or
        choose another class with a value of at most {{ $priority }}"
---
{{ include "operator.binding" (dict "root" . "name" (printf "%s-priority" $name)) }}
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
{{- end }}
