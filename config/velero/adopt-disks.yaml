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
