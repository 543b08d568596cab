# Written by `cargo xtask gen` from crates/planner/src/permissions.rs; do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "operator.name" . }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  # read specifications, set the finalizer
  - apiGroups: ["guestcluster.dev"]
    resources: ["guestclusters"]
    verbs: ["get", "list", "watch", "patch"]
  # report
  - apiGroups: ["guestcluster.dev"]
    resources: ["guestclusters/status"]
    verbs: ["patch"]
  # own objects that block the owner's deletion
  - apiGroups: ["guestcluster.dev"]
    resources: ["guestclusters/finalizers"]
    verbs: ["update"]
  # read which hosts are to be emptied, set the finalizer
  - apiGroups: ["guestcluster.dev"]
    resources: ["hostmaintenances"]
    verbs: ["get", "list", "watch", "patch"]
  # report
  - apiGroups: ["guestcluster.dev"]
    resources: ["hostmaintenances/status"]
    verbs: ["patch"]
  # machines
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachines"]
    verbs: ["get", "list", "watch", "create", "delete"]
  # where machines run and their addresses; let one start elsewhere
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachineinstances"]
    verbs: ["get", "list", "watch", "delete"]
  # move machines to other hosts while they run
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachineinstancemigrations"]
    verbs: ["get", "list", "watch", "create", "delete"]
  # limits of the migrations of a cluster's machines
  - apiGroups: ["migrations.kubevirt.io"]
    resources: ["migrationpolicies"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # the installed release
  - apiGroups: ["kubevirt.io"]
    resources: ["kubevirts"]
    verbs: ["get", "list", "watch"]
  # disks
  - apiGroups: ["cdi.kubevirt.io"]
    resources: ["datavolumes"]
    verbs: ["get", "list", "watch", "create", "delete"]
  # clone disks from the golden image
  - apiGroups: ["cdi.kubevirt.io"]
    resources: ["datavolumes/source"]
    verbs: ["create"]
  # the installed CDI release, and StorageClasses without a default access mode
  - apiGroups: ["cdi.kubevirt.io"]
    resources: ["cdis", "storageprofiles"]
    verbs: ["get", "list", "watch"]
  # content of node files
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get"]
  # volumes of disks; wait until claims are gone, label retained ones
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["get", "list", "watch", "patch"]
  # whether one storage host or zone takes several of etcd's disks
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get", "list", "watch"]
  # authorities, kubeconfigs and first-boot documents
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # for each cluster, a Role that lets its tenant read its kubeconfig
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["roles"]
    verbs: ["get", "create"]
  # endpoint and machine addresses
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # where a machine's address leads
  - apiGroups: ["discovery.k8s.io"]
    resources: ["endpointslices"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # OpenShift asks for it
  - apiGroups: ["discovery.k8s.io"]
    resources: ["endpointslices/restricted"]
    verbs: ["create"]
  # why a machine has no host, what Pods hold on hosts; take a machine out of the endpoint
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["get", "list", "watch", "patch"]
  # last console lines of a failed boot
  - apiGroups: [""]
    resources: ["pods/log"]
    verbs: ["get"]
  # hosts; cordon one that is to be emptied
  - apiGroups: [""]
    resources: ["nodes"]
    verbs: ["get", "list", "watch", "patch"]
  # namespaces given to guests
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get", "list", "watch"]
  # refuse a class that does not exist
  - apiGroups: ["storage.k8s.io"]
    resources: ["storageclasses"]
    verbs: ["get", "list", "watch"]
  # refuse overlapping ranges
  - apiGroups: ["networking.k8s.io"]
    resources: ["servicecidrs"]
    verbs: ["get", "list", "watch"]
  # tell what was done
  - apiGroups: ["events.k8s.io"]
    resources: ["events"]
    verbs: ["create", "patch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "operator.name" . }}-leader
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  # elect one leader
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "update"]
{{- if .Values.capkProvider.enabled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "operator.name" . }}-capk-provider
  labels:
    {{- include "operator.labels" . | nindent 4 }}
rules:
  # which machines belong to which Cluster, and their first-boot documents
  - apiGroups: ["cluster.x-k8s.io"]
    resources: ["clusters", "machines"]
    verbs: ["get", "list", "watch"]
  # what is asked for; set the finalizer, the endpoint and the provider id
  - apiGroups: ["infrastructure.cluster.x-k8s.io"]
    resources: ["kubevirtclusters", "kubevirtmachines"]
    verbs: ["get", "list", "watch", "patch"]
  # what a machine would offer
  - apiGroups: ["infrastructure.cluster.x-k8s.io"]
    resources: ["kubevirtmachinetemplates"]
    verbs: ["get", "list", "watch"]
  # report
  - apiGroups: ["infrastructure.cluster.x-k8s.io"]
    resources: ["kubevirtclusters/status", "kubevirtmachines/status", "kubevirtmachinetemplates/status"]
    verbs: ["patch"]
  # objects labelled as extra resources of a Cluster go with it
  - apiGroups: [""]
    resources: ["configmaps", "serviceaccounts"]
    verbs: ["list", "delete"]
  # the same
  - apiGroups: ["apps"]
    resources: ["deployments"]
    verbs: ["list", "delete"]
  # the same
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["roles", "rolebindings"]
    verbs: ["list", "delete"]
  # which of its two schemas the provider's kinds have
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    verbs: ["get"]
  # whether CAPK's own controller manager runs
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["list"]
{{- end }}
