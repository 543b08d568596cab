{{/*
Admission rules shared by VMs and VMIs. Takes a dict with `kind`, the CEL paths of the VMI spec (`spec`) and the
launcher Pod labels (`labels`), and the label fields to name in messages (`labelFields`).
*/}}
{{- define "operator.guests.variables" }}
    - name: labels
      expression: object.metadata.?labels.orValue({})
    - name: podLabels
      expression: {{ .labels }}
    - name: keys
      expression: "['guestcluster.dev/tenant', 'guestcluster.dev/cluster', 'guestcluster.dev/role']"
    - name: controlPlane
      expression: >-
        variables.labels[?'guestcluster.dev/role'].orValue('') == 'control-plane' ||
        variables.podLabels[?'guestcluster.dev/role'].orValue('') == 'control-plane'
    - name: name
      # The name is not set yet when generateName is used.
      expression: "'{{ .kind }} ' + object.metadata.?name.orValue(object.metadata.?generateName.orValue(''))"
    - name: unlabelled
      expression: >-
        variables.keys.filter(key, variables.labels[?key].orValue('') == '' ||
        variables.labels[?key] != variables.podLabels[?key])
    - name: requests
      expression: {{ .spec }}.domain.?resources.?requests.orValue({})
    - name: limits
      expression: {{ .spec }}.domain.?resources.?limits.orValue({})
    # A platform's webhook may lower the requests of the operator's VMs, which their guest then reports.
    # Velero restores a VM without its owner.
    - name: mayOvercommit
      expression: >-
        object.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == 'GuestCluster') ||
        ('guestcluster.dev/cluster-uid' in variables.podLabels &&
        variables.podLabels[?'guestcluster.dev/cpu'].orValue('') == 'shared')
    # Labels common to all control-plane VMs of a cluster. Any other key would narrow the selector.
    - name: shared
      expression: "variables.keys + ['guestcluster.dev/cluster-uid']"
{{- end }}

{{- define "operator.guests.validations" }}
    - expression: size(variables.unlabelled) == 0
      messageExpression: >-
        variables.name + " has missing or mismatched guest labels: set " + variables.unlabelled.join(", ") + " in
        {{ .labelFields }}"
    - expression: >-
        variables.labels[?'guestcluster.dev/role'].orValue('worker') in ['control-plane', 'worker']
      messageExpression: >-
        variables.name + " has an unknown role: set guestcluster.dev/role to control-plane or worker"
    - expression: >-
        !variables.controlPlane || variables.podLabels[?'guestcluster.dev/profile'].orValue('') == 'lab' ||
        {{ .spec }}.?affinity.?podAntiAffinity.?requiredDuringSchedulingIgnoredDuringExecution.orValue([]).exists(term,
        term.topologyKey == 'kubernetes.io/hostname' && !has(term.namespaceSelector) &&
        size(term.?namespaces.orValue([])) == 0 && size(term.?matchLabelKeys.orValue([])) == 0 &&
        size(term.?mismatchLabelKeys.orValue([])) == 0 &&
        size(term.?labelSelector.?matchExpressions.orValue([])) == 0 &&
        ['guestcluster.dev/cluster', 'guestcluster.dev/role'].all(key,
        key in term.?labelSelector.?matchLabels.orValue({})) &&
        term.?labelSelector.?matchLabels.orValue({}).all(key,
        key == 'kubevirt.io' ? term.labelSelector.matchLabels[key] == 'virt-launcher' : (key in variables.shared &&
        term.labelSelector.matchLabels[key] == variables.podLabels[?key].orValue(''))))
      messageExpression: >-
        variables.name + " is a control-plane VM without host anti-affinity: add a required podAntiAffinity with
        topologyKey kubernetes.io/hostname and matchLabels for its guestcluster.dev/cluster and
        guestcluster.dev/role, or label it guestcluster.dev/profile: lab"
    - expression: >-
        !variables.controlPlane || {{ .spec }}.domain.?cpu.?dedicatedCpuPlacement.orValue(false) ||
        variables.podLabels[?'guestcluster.dev/cpu'].orValue('') == 'shared'
      messageExpression: >-
        variables.name + " is a control-plane VM without dedicated CPUs: set domain.cpu.dedicatedCpuPlacement: true,
        or label it guestcluster.dev/cpu: shared"
    - expression: >-
        !variables.controlPlane || variables.mayOvercommit ||
        ['cpu', 'memory'].all(key, key in variables.requests && key in variables.limits &&
        quantity(string(variables.requests[key])).compareTo(quantity(string(variables.limits[key]))) == 0)
      messageExpression: >-
        variables.name + " is a control-plane VM without Guaranteed resources: set the same cpu and memory in
        domain.resources.requests and domain.resources.limits"
    - expression: >-
        !variables.controlPlane || variables.mayOvercommit ||
        !has({{ .spec }}.domain.memory) || !has({{ .spec }}.domain.memory.guest) ||
        !('memory' in variables.requests) || quantity(string(variables.requests['memory'])).compareTo(
        quantity(string({{ .spec }}.domain.memory.guest))) >= 0
      messageExpression: >-
        variables.name + " is a control-plane VM with overcommitted memory: set domain.resources.requests.memory and
        domain.resources.limits.memory to at least domain.memory.guest"
    - expression: >-
        !variables.controlPlane || !{{ .spec }}.?volumes.orValue([]).exists(volume,
        has(volume.containerDisk) || has(volume.ephemeral))
      messageExpression: >-
        variables.name + " is a control-plane VM with an ephemeral disk: use a dataVolume or persistentVolumeClaim
        instead of containerDisk or ephemeral"
    - expression: >-
        !variables.controlPlane || variables.podLabels[?'guestcluster.dev/stable-address'].orValue(
        variables.labels[?'guestcluster.dev/stable-address'].orValue('')) == 'service' ||
        !{{ .spec }}.domain.?devices.?interfaces.orValue([]).exists(interface, has(interface.masquerade))
      messageExpression: >-
        variables.name + " is a control-plane VM whose masquerade IP is unreachable from other machines: use bridge
        binding, or label it guestcluster.dev/stable-address: service if it advertises its Service IP"
{{- end }}
