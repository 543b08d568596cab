{{- /*
An old control-plane machine would serve the restored guest's endpoint, with the same CAs. Unlike the operator, this
prevents that while the guest is paused or orphaned too.
*/}}
{{- define "operator.restore" }}
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchLabels:
        guestcluster.dev/halted-by-restore: "true"
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: [v1]
        resources: [virtualmachines]
        operations: [UPDATE]
  matchConditions:
    - name: starts
      expression: oldObject.spec.?runStrategy.orValue('') == 'Halted' && object.spec.?runStrategy.orValue('') != 'Halted'
  validations:
    - expression: "!object.metadata.?labels[?'guestcluster.dev/halted-by-restore'].hasValue()"
      reason: Forbidden
      messageExpression: >-
        "VM " + object.metadata.name + " was halted by a restore, and must not run beside the restored guest: cancel
        the restore to start it. If no restore is in progress, remove its label guestcluster.dev/halted-by-restore"
{{- end }}
{{- include "operator.guard" (dict "root" . "name" "restore" "spec" "operator.restore") }}
