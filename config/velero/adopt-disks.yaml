# A Velero resource modifier. Without it, CDI rejects a restored DataVolume because its PVC exists.
apiVersion: v1
kind: ConfigMap
metadata:
  name: adopt-disks
data:
  rules.yaml: |
    version: v1
    resourceModifierRules:
      - conditions:
          groupResource: datavolumes.cdi.kubevirt.io
        mergePatches:
          - patchData: '{"metadata": {"annotations": {"cdi.kubevirt.io/allowClaimAdoption": "true"}}}'
      # Harvester adds a node affinity to pinned VMs, and refuses a new VM that has it. Ours have none.
      - conditions:
          groupResource: virtualmachines.kubevirt.io
          labelSelector:
            matchExpressions:
              - {key: guestcluster.dev/template-hash, operator: Exists}
              - {key: guestcluster.dev/adopted, operator: DoesNotExist}
        mergePatches:
          - patchData: '{"spec": {"template": {"spec": {"affinity": {"nodeAffinity": null}}}}}'
