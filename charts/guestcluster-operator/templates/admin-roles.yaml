{{- if .Values.rbac.adminRoles }}
# Exempts its subjects from the tenant limits. It takes effect only through a ClusterRoleBinding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: guestcluster-privileged
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [guestcluster.dev]
    resources: [privileges]
    verbs: [use]
---
# Lets a guest's CSI controller see that a volume has grown. It needs a ClusterRoleBinding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: guestcluster-volume-expansion
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
---
# Console, VNC, SSH, snapshots and exports of guest VMs. Bind it in one guest namespace at a time.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: guestcluster-vm-access
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines, virtualmachineinstances]
    verbs: [get, list, watch]
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachineinstances/console, virtualmachineinstances/vnc, virtualmachineinstances/vnc/screenshot]
    verbs: [get]
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachines/portforward, virtualmachineinstances/portforward]
    verbs: [get]
  - apiGroups: [snapshot.kubevirt.io]
    resources: [virtualmachinesnapshots]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [export.kubevirt.io]
    resources: [virtualmachineexports]
    verbs: [get, list, watch, create, delete]
{{- end }}
