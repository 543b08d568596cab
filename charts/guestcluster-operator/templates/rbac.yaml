apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "operator.name" . }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "operator.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "operator.name" . }}
    namespace: {{ .Release.Namespace }}
{{- if .Values.capkProvider.enabled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "operator.name" . }}-capk-provider
  labels:
    {{- include "operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "operator.name" . }}-capk-provider
subjects:
  - kind: ServiceAccount
    name: {{ include "operator.name" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "operator.name" . }}-leader
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "operator.name" . }}-leader
subjects:
  - kind: ServiceAccount
    name: {{ include "operator.name" . }}
    namespace: {{ .Release.Namespace }}
{{- if .Values.rbac.tenantRole }}
---
# Lets tenants manage GuestClusters and read their status, with no access to Secrets, Pods or VMs. It
# is not aggregated into other roles: bind it in the tenant's namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: guestcluster-tenant
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [guestcluster.dev]
    resources: [guestclusters]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [guestcluster.dev]
    resources: [guestclusters/status]
    verbs: [get]
  - apiGroups: [guestcluster.dev]
    resources: [guestclusterbackups]
    verbs: [get, list, watch, create]
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [events]
    verbs: [get, list, watch]
---
# Lets tenants read all classes. It takes effect only through a ClusterRoleBinding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: guestcluster-class-viewer
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [guestcluster.dev]
    resources: [guestclusterclasses]
    verbs: [get, list, watch]
{{- end }}
{{- if .Values.rbac.viewerRole }}
---
# Shows guests and their backups, and no Secret. Whoever has view, edit or admin has it too.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: guestcluster-viewer
  labels:
    {{- include "operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [guestcluster.dev]
    resources: [guestclusters, guestclusterbackups, guestclusterclasses, guestclusterrollouts, hostmaintenances]
    verbs: [get, list, watch]
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [events]
    verbs: [get, list, watch]
{{- end }}
