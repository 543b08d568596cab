apiVersion: v2
name: guestcluster-operator
description: Runs Kubernetes clusters on KubeVirt VMs, with host-aware placement and maintenance.
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.33.0-0"
keywords: [kubevirt, cluster, kubeadm]
