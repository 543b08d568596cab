{{- /*
Confines each guest's CSI controller to that guest's volumes, which are named CLUSTER-pv-ID, and to their snapshots,
CLUSTER-snap-ID. The controllers keep running without the operator.
*/}}
{{- define "operator.csi.writes" }}
  {{- $volumes := .root.Values.volumes }}
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["", cdi.kubevirt.io, snapshot.storage.k8s.io]
        apiVersions: ["*"]
        resources: [persistentvolumeclaims, datavolumes, volumesnapshots]
        operations: [CREATE, UPDATE, DELETE]
  matchConditions:
    - name: is-csi-controller
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:[-a-z0-9]+-guest-csi$')
  variables:
    - name: account
      expression: request.userInfo.username.split(':')[3]
    - name: cluster
      expression: variables.account.substring(0, size(variables.account) - size('-guest-csi'))
    - name: pattern
      expression: "'^' + variables.cluster + '-pv-[0-9a-f]{28}$'"
    - name: snapshotPattern
      expression: "'^' + variables.cluster + '-snap-[0-9a-f]{28}$'"
    - name: isSnapshot
      expression: request.resource.resource == 'volumesnapshots'
    - name: new
      expression: dyn(object)
    - name: old
      expression: dyn(oldObject)
    - name: labels
      expression: variables.new.metadata.?labels.orValue({})
  validations:
    - expression: "request.name.matches(variables.isSnapshot ? variables.snapshotPattern : variables.pattern)"
      reason: Forbidden
      message: a CSI controller may write only the volumes of its own guest
    - expression: >-
        request.operation != 'CREATE' || (
        variables.labels[?'guestcluster.dev/cluster'].orValue('') == variables.cluster &&
        variables.labels[?'guestcluster.dev/disk'].orValue('') == 'volume' &&
        size(variables.labels.filter(key, key.startsWith('guestcluster.dev/'))) == 2)
      reason: Forbidden
      message: a CSI controller may label a volume only as that of its own guest
    - expression: >-
        request.operation != 'CREATE' || !variables.isSnapshot || (
        variables.new.spec.all(key, key == 'source') && variables.new.spec.source.all(key, key == 'persistentVolumeClaimName') &&
        variables.new.spec.source.?persistentVolumeClaimName.orValue('').matches(variables.pattern))
      reason: Forbidden
      message: a CSI controller may snapshot only the volumes of its own guest, with the default VolumeSnapshotClass
    - expression: >-
        request.operation != 'CREATE' || variables.isSnapshot || (
        has(variables.new.spec.storage) && variables.new.spec.all(key, key in ['source', 'storage']) &&
        variables.new.spec.?source.orValue({}).all(key, key == 'blank' ||
        (key == 'snapshot' && variables.new.spec.source[key].name.matches(variables.snapshotPattern) &&
        variables.new.spec.source[key]['namespace'] == request.namespace)) &&
        variables.new.spec.storage.all(key, key in ['accessModes', 'resources', 'storageClassName'] ||
        (key == 'dataSourceRef' && variables.new.spec.storage[key].name.matches(variables.pattern) &&
        !('namespace' in variables.new.spec.storage[key]))))
      reason: Forbidden
      message: a CSI controller may create only blank volumes, and clones of its own volumes and snapshots
    - expression: >-
        request.operation != 'CREATE' || variables.isSnapshot || (variables.new.spec.?storage.?storageClassName.hasValue() ?
        variables.new.spec.storage.storageClassName in {{ $volumes.allowedStorageClasses | default list | toJson }} :
        {{ $volumes.allowDefaultStorageClass }})
      reason: Forbidden
      message: a CSI controller may use only the StorageClasses that the chart values under volumes allow
    - expression: >-
        request.operation != 'UPDATE' || (
        ['labels', 'annotations', 'ownerReferences'].all(key, variables.new.metadata[?key] == variables.old.metadata[?key]) &&
        variables.new.spec.all(key, key == 'resources' || variables.new.spec[?key] == variables.old.spec[?key]))
      reason: Forbidden
      message: a CSI controller may change only the size of a volume
{{- end }}

{{- /*
RBAC limits which VM a CSI controller attaches to, but not what it attaches. virt-api makes that change under its own
identity, so this policy applies to everyone.
*/}}
{{- define "operator.csi.hotplug" }}
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: guestcluster.dev/cluster-uid, operator: Exists}
    resourceRules:
      # With the feature gate HotplugVolumes, the request is written to status first.
      - apiGroups: [kubevirt.io]
        apiVersions: [v1]
        resources: [virtualmachines, virtualmachines/status]
        operations: [UPDATE]
  variables:
    {{- range $variable, $vm := dict "new" "dyn(object)" "old" "dyn(oldObject)" }}
    - name: {{ $variable }}
      expression: >-
        ({{ $vm }}.spec.?template.?spec.?volumes.orValue([]) +
        {{ $vm }}.?status.?volumeRequests.orValue([]).map(item, item.?addVolumeOptions.?volumeSource.orValue(dyn({}))))
        .map(volume, volume.?dataVolume.orValue(volume.?persistentVolumeClaim.orValue(dyn({}))))
        .filter(source, source.?hotpluggable.orValue(false))
        .map(source, source.?name.orValue(source.?claimName.orValue('')))
    {{- end }}
  validations:
    - expression: >-
        variables.new.all(name,
        name.matches('^' + object.metadata.?labels[?'guestcluster.dev/cluster'].orValue('') + '-pv-[0-9a-f]{28}$') ||
        !name.matches('-pv-[0-9a-f]{28}$|^guest-image-|^[a-z][^.]*-[a-z][^.]*-[1-9][0-9]*-(root|etcd|snapshot|data-.+)$') ||
        name in variables.old)
      reason: Forbidden
      message: "a machine's disk, a golden image or another guest's volume cannot be hotplugged into a guest: attach a clone"
{{- end }}

{{- include "operator.guard" (dict "root" . "name" "csi" "spec" "operator.csi.writes") }}
{{- include "operator.guard" (dict "root" . "name" "csi-hotplug" "spec" "operator.csi.hotplug" "off" (eq .Values.admission.guests "Off")) }}
