# Written by `cargo xtask gen` from charts/guestcluster-operator; do not edit.
# Definitions have one line each. Those of infrastructure.cluster.x-k8s.io are from Cluster API Provider KubeVirt
# v0.11.2, Apache License 2.0, and were changed: they have no descriptions.
---
apiVersion: v1
kind: Namespace
metadata:
  labels:
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-system
---
{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"annotations":{"controller-gen.kubebuilder.io/version":"v0.17.1"},"labels":{"cluster.x-k8s.io/provider":"infrastructure-guestcluster","cluster.x-k8s.io/v1beta1":"v1alpha1"},"name":"kubevirtclusters.infrastructure.cluster.x-k8s.io"},"spec":{"group":"infrastructure.cluster.x-k8s.io","names":{"categories":["cluster-api"],"kind":"KubevirtCluster","listKind":"KubevirtClusterList","plural":"kubevirtclusters","singular":"kubevirtcluster"},"scope":"Namespaced","versions":[{"name":"v1alpha1","schema":{"openAPIV3Schema":{"properties":{"apiVersion":{"type":"string"},"kind":{"type":"string"},"metadata":{"type":"object"},"spec":{"properties":{"controlPlaneEndpoint":{"properties":{"host":{"type":"string"},"port":{"type":"integer"}},"required":["host","port"],"type":"object"},"controlPlaneServiceTemplate":{"properties":{"metadata":{"nullable":true,"type":"object","x-kubernetes-preserve-unknown-fields":true},"spec":{"properties":{"type":{"type":"string"}},"type":"object"}},"type":"object"},"infraClusterSecretRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"},"resourceVersion":{"type":"string"},"uid":{"type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"sshKeys":{"properties":{"configRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"},"resourceVersion":{"type":"string"},"uid":{"type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"dataSecretName":{"type":"string"}},"type":"object"}},"type":"object"},"status":{"properties":{"conditions":{"items":{"properties":{"lastTransitionTime":{"format":"date-time","type":"string"},"message":{"maxLength":10240,"minLength":1,"type":"string"},"reason":{"maxLength":256,"minLength":1,"type":"string"},"severity":{"maxLength":32,"type":"string"},"status":{"type":"string"},"type":{"maxLength":256,"minLength":1,"type":"string"}},"required":["lastTransitionTime","status","type"],"type":"object"},"type":"array"},"failureDomains":{"additionalProperties":{"properties":{"attributes":{"additionalProperties":{"type":"string"},"type":"object"},"controlPlane":{"type":"boolean"}},"type":"object"},"type":"object"},"ready":{"default":false,"type":"boolean"}},"required":["ready"],"type":"object"}},"type":"object"}},"served":true,"storage":true,"subresources":{"status":{}}}]}}
---
{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"annotations":{"controller-gen.kubebuilder.io/version":"v0.17.1"},"labels":{"cluster.x-k8s.io/provider":"infrastructure-guestcluster","cluster.x-k8s.io/v1beta1":"v1alpha1"},"name":"kubevirtclustertemplates.infrastructure.cluster.x-k8s.io"},"spec":{"group":"infrastructure.cluster.x-k8s.io","names":{"categories":["cluster-api"],"kind":"KubevirtClusterTemplate","listKind":"KubevirtClusterTemplateList","plural":"kubevirtclustertemplates","shortNames":["kct"],"singular":"kubevirtclustertemplate"},"scope":"Namespaced","versions":[{"name":"v1alpha1","schema":{"openAPIV3Schema":{"properties":{"apiVersion":{"type":"string"},"kind":{"type":"string"},"metadata":{"type":"object"},"spec":{"properties":{"template":{"properties":{"metadata":{"properties":{"annotations":{"additionalProperties":{"type":"string"},"type":"object"},"labels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object"},"spec":{"properties":{"controlPlaneEndpoint":{"properties":{"host":{"type":"string"},"port":{"type":"integer"}},"required":["host","port"],"type":"object"},"controlPlaneServiceTemplate":{"properties":{"metadata":{"nullable":true,"type":"object","x-kubernetes-preserve-unknown-fields":true},"spec":{"properties":{"type":{"type":"string"}},"type":"object"}},"type":"object"},"infraClusterSecretRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"},"resourceVersion":{"type":"string"},"uid":{"type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"sshKeys":{"properties":{"configRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"},"resourceVersion":{"type":"string"},"uid":{"type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"dataSecretName":{"type":"string"}},"type":"object"}},"type":"object"}},"required":["spec"],"type":"object"}},"required":["template"],"type":"object","x-kubernetes-validations":[{"message":"KubevirtClusterTemplate Spec is immutable","rule":"self == oldSelf"}]}},"type":"object"}},"served":true,"storage":true}]}}
---
{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"annotations":{"controller-gen.kubebuilder.io/version":"v0.17.1"},"labels":{"cluster.x-k8s.io/provider":"infrastructure-guestcluster","cluster.x-k8s.io/v1beta1":"v1alpha1"},"name":"kubevirtmachines.infrastructure.cluster.x-k8s.io"},"spec":{"group":"infrastructure.cluster.x-k8s.io","names":{"categories":["cluster-api"],"kind":"KubevirtMachine","listKind":"KubevirtMachineList","plural":"kubevirtmachines","singular":"kubevirtmachine"},"scope":"Namespaced","versions":[{"additionalPrinterColumns":[{"jsonPath":".metadata.creationTimestamp","name":"Age","type":"date"},{"jsonPath":".status.ready","name":"Ready","type":"boolean"}],"name":"v1alpha1","schema":{"openAPIV3Schema":{"properties":{"apiVersion":{"type":"string"},"kind":{"type":"string"},"metadata":{"type":"object"},"spec":{"properties":{"infraClusterSecretRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"},"resourceVersion":{"type":"string"},"uid":{"type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"providerID":{"type":"string"},"virtualMachineBootstrapCheck":{"properties":{"checkStrategy":{"default":"ssh","enum":["none","ssh"],"type":"string"}},"type":"object"},"virtualMachineTemplate":{"properties":{"metadata":{"nullable":true,"type":"object","x-kubernetes-preserve-unknown-fields":true},"spec":{"properties":{"dataVolumeTemplates":{"items":{"nullable":true,"properties":{"apiVersion":{"type":"string"},"kind":{"type":"string"},"metadata":{"nullable":true,"type":"object","x-kubernetes-preserve-unknown-fields":true},"spec":{"properties":{"checkpoints":{"items":{"properties":{"current":{"type":"string"},"previous":{"type":"string"}},"required":["current","previous"],"type":"object"},"type":"array"},"contentType":{"enum":["kubevirt","archive"],"type":"string"},"finalCheckpoint":{"type":"boolean"},"preallocation":{"type":"boolean"},"priorityClassName":{"type":"string"},"pvc":{"properties":{"accessModes":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"dataSource":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"}},"required":["kind","name"],"type":"object","x-kubernetes-map-type":"atomic"},"dataSourceRef":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"}},"required":["kind","name"],"type":"object"},"resources":{"properties":{"limits":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"},"requests":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"}},"type":"object"},"selector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"storageClassName":{"type":"string"},"volumeAttributesClassName":{"type":"string"},"volumeMode":{"type":"string"},"volumeName":{"type":"string"}},"type":"object"},"source":{"properties":{"blank":{"type":"object"},"gcs":{"properties":{"secretRef":{"type":"string"},"url":{"type":"string"}},"required":["url"],"type":"object"},"http":{"properties":{"certConfigMap":{"type":"string"},"extraHeaders":{"items":{"type":"string"},"type":"array"},"secretExtraHeaders":{"items":{"type":"string"},"type":"array"},"secretRef":{"type":"string"},"url":{"type":"string"}},"required":["url"],"type":"object"},"imageio":{"properties":{"certConfigMap":{"type":"string"},"diskId":{"type":"string"},"insecureSkipVerify":{"type":"boolean"},"secretRef":{"type":"string"},"url":{"type":"string"}},"required":["diskId","url"],"type":"object"},"pvc":{"properties":{"name":{"type":"string"},"namespace":{"type":"string"}},"required":["name","namespace"],"type":"object"},"registry":{"properties":{"certConfigMap":{"type":"string"},"imageStream":{"type":"string"},"platform":{"properties":{"architecture":{"type":"string"}},"type":"object"},"pullMethod":{"type":"string"},"secretRef":{"type":"string"},"url":{"type":"string"}},"type":"object"},"s3":{"properties":{"certConfigMap":{"type":"string"},"secretRef":{"type":"string"},"url":{"type":"string"}},"required":["url"],"type":"object"},"snapshot":{"properties":{"name":{"type":"string"},"namespace":{"type":"string"}},"required":["name","namespace"],"type":"object"},"upload":{"type":"object"},"vddk":{"properties":{"backingFile":{"type":"string"},"extraArgs":{"type":"string"},"initImageURL":{"type":"string"},"secretRef":{"type":"string"},"thumbprint":{"type":"string"},"url":{"type":"string"},"uuid":{"type":"string"}},"type":"object"}},"type":"object"},"sourceRef":{"properties":{"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"}},"required":["kind","name"],"type":"object"},"storage":{"properties":{"accessModes":{"items":{"type":"string"},"type":"array"},"dataSource":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"}},"required":["kind","name"],"type":"object","x-kubernetes-map-type":"atomic"},"dataSourceRef":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"}},"required":["kind","name"],"type":"object"},"resources":{"properties":{"limits":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"},"requests":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"}},"type":"object"},"selector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"storageClassName":{"type":"string"},"volumeMode":{"type":"string"},"volumeName":{"type":"string"}},"type":"object"}},"type":"object"},"status":{"nullable":true,"type":"object"}},"required":["spec"],"type":"object"},"type":"array"},"instancetype":{"properties":{"inferFromVolume":{"type":"string"},"inferFromVolumeFailurePolicy":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"revisionName":{"type":"string"}},"type":"object"},"preference":{"properties":{"inferFromVolume":{"type":"string"},"inferFromVolumeFailurePolicy":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"revisionName":{"type":"string"}},"type":"object"},"runStrategy":{"type":"string"},"running":{"type":"boolean"},"template":{"properties":{"metadata":{"nullable":true,"type":"object","x-kubernetes-preserve-unknown-fields":true},"spec":{"properties":{"accessCredentials":{"items":{"properties":{"sshPublicKey":{"properties":{"propagationMethod":{"properties":{"configDrive":{"type":"object"},"noCloud":{"type":"object"},"qemuGuestAgent":{"properties":{"users":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"set"}},"required":["users"],"type":"object"}},"type":"object"},"source":{"properties":{"secret":{"properties":{"secretName":{"type":"string"}},"required":["secretName"],"type":"object"}},"type":"object"}},"required":["propagationMethod","source"],"type":"object"},"userPassword":{"properties":{"propagationMethod":{"properties":{"qemuGuestAgent":{"type":"object"}},"type":"object"},"source":{"properties":{"secret":{"properties":{"secretName":{"type":"string"}},"required":["secretName"],"type":"object"}},"type":"object"}},"required":["propagationMethod","source"],"type":"object"}},"type":"object"},"maxItems":256,"type":"array","x-kubernetes-list-type":"atomic"},"affinity":{"properties":{"nodeAffinity":{"properties":{"preferredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"preference":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchFields":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object","x-kubernetes-map-type":"atomic"},"weight":{"format":"int32","type":"integer"}},"required":["preference","weight"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"requiredDuringSchedulingIgnoredDuringExecution":{"properties":{"nodeSelectorTerms":{"items":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchFields":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object","x-kubernetes-map-type":"atomic"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["nodeSelectorTerms"],"type":"object","x-kubernetes-map-type":"atomic"}},"type":"object"},"podAffinity":{"properties":{"preferredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"podAffinityTerm":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"mismatchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"namespaceSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"namespaces":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"topologyKey":{"type":"string"}},"required":["topologyKey"],"type":"object"},"weight":{"format":"int32","type":"integer"}},"required":["podAffinityTerm","weight"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"requiredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"mismatchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"namespaceSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"namespaces":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"topologyKey":{"type":"string"}},"required":["topologyKey"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"},"podAntiAffinity":{"properties":{"preferredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"podAffinityTerm":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"mismatchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"namespaceSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"namespaces":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"topologyKey":{"type":"string"}},"required":["topologyKey"],"type":"object"},"weight":{"format":"int32","type":"integer"}},"required":["podAffinityTerm","weight"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"requiredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"mismatchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"namespaceSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"namespaces":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"topologyKey":{"type":"string"}},"required":["topologyKey"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"}},"type":"object"},"architecture":{"type":"string"},"dnsConfig":{"properties":{"nameservers":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"options":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"searches":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"},"dnsPolicy":{"type":"string"},"domain":{"properties":{"chassis":{"properties":{"asset":{"type":"string"},"manufacturer":{"type":"string"},"serial":{"type":"string"},"sku":{"type":"string"},"version":{"type":"string"}},"type":"object"},"clock":{"properties":{"timer":{"properties":{"hpet":{"properties":{"present":{"type":"boolean"},"tickPolicy":{"type":"string"}},"type":"object"},"hyperv":{"properties":{"present":{"type":"boolean"}},"type":"object"},"kvm":{"properties":{"present":{"type":"boolean"}},"type":"object"},"pit":{"properties":{"present":{"type":"boolean"},"tickPolicy":{"type":"string"}},"type":"object"},"rtc":{"properties":{"present":{"type":"boolean"},"tickPolicy":{"type":"string"},"track":{"type":"string"}},"type":"object"}},"type":"object"},"timezone":{"type":"string"},"utc":{"properties":{"offsetSeconds":{"type":"integer"}},"type":"object"}},"type":"object","x-kubernetes-preserve-unknown-fields":true},"cpu":{"properties":{"cores":{"format":"int32","type":"integer"},"dedicatedCpuPlacement":{"type":"boolean"},"features":{"items":{"properties":{"name":{"type":"string"},"policy":{"type":"string"}},"required":["name"],"type":"object"},"type":"array"},"isolateEmulatorThread":{"type":"boolean"},"maxSockets":{"format":"int32","type":"integer"},"model":{"type":"string"},"numa":{"properties":{"guestMappingPassthrough":{"type":"object"}},"type":"object"},"realtime":{"properties":{"mask":{"type":"string"}},"type":"object"},"sockets":{"format":"int32","type":"integer"},"threads":{"format":"int32","type":"integer"}},"type":"object"},"devices":{"properties":{"autoattachGraphicsDevice":{"type":"boolean"},"autoattachInputDevice":{"type":"boolean"},"autoattachMemBalloon":{"type":"boolean"},"autoattachPodInterface":{"type":"boolean"},"autoattachSerialConsole":{"type":"boolean"},"autoattachVSOCK":{"type":"boolean"},"blockMultiQueue":{"type":"boolean"},"clientPassthrough":{"type":"object"},"disableHotplug":{"type":"boolean"},"disks":{"items":{"properties":{"blockSize":{"properties":{"custom":{"properties":{"discardGranularity":{"type":"integer"},"logical":{"type":"integer"},"physical":{"type":"integer"}},"type":"object"},"matchVolume":{"properties":{"enabled":{"type":"boolean"}},"type":"object"}},"type":"object"},"bootOrder":{"type":"integer"},"cache":{"type":"string"},"cdrom":{"properties":{"bus":{"type":"string"},"readonly":{"type":"boolean"},"tray":{"type":"string"}},"type":"object"},"changedBlockTracking":{"type":"boolean"},"dedicatedIOThread":{"type":"boolean"},"disk":{"properties":{"bus":{"type":"string"},"pciAddress":{"type":"string"},"readonly":{"type":"boolean"}},"type":"object"},"errorPolicy":{"type":"string"},"io":{"type":"string"},"lun":{"properties":{"bus":{"type":"string"},"readonly":{"type":"boolean"},"reservation":{"type":"boolean"}},"type":"object"},"name":{"type":"string"},"serial":{"type":"string"},"shareable":{"type":"boolean"},"tag":{"type":"string"}},"required":["name"],"type":"object"},"maxItems":256,"type":"array"},"downwardMetrics":{"type":"object"},"filesystems":{"items":{"properties":{"name":{"type":"string"},"virtiofs":{"type":"object"}},"required":["name","virtiofs"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"gpus":{"items":{"properties":{"claimName":{"type":"string"},"deviceName":{"type":"string"},"name":{"type":"string"},"requestName":{"type":"string"},"tag":{"type":"string"},"virtualGPUOptions":{"properties":{"display":{"properties":{"enabled":{"type":"boolean"},"ramFB":{"properties":{"enabled":{"type":"boolean"}},"type":"object"}},"type":"object"}},"type":"object"}},"required":["name"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"hostDevices":{"items":{"properties":{"claimName":{"type":"string"},"deviceName":{"type":"string"},"name":{"type":"string"},"requestName":{"type":"string"},"tag":{"type":"string"}},"required":["name"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"inputs":{"items":{"properties":{"bus":{"type":"string"},"name":{"type":"string"},"type":{"type":"string"}},"required":["name","type"],"type":"object"},"type":"array"},"interfaces":{"items":{"properties":{"acpiIndex":{"type":"integer"},"binding":{"properties":{"name":{"type":"string"}},"required":["name"],"type":"object"},"bootOrder":{"type":"integer"},"bridge":{"type":"object"},"dhcpOptions":{"properties":{"bootFileName":{"type":"string"},"ntpServers":{"items":{"type":"string"},"type":"array"},"privateOptions":{"items":{"properties":{"option":{"type":"integer"},"value":{"type":"string"}},"required":["option","value"],"type":"object"},"type":"array"},"tftpServerName":{"type":"string"}},"type":"object"},"macAddress":{"type":"string"},"macvtap":{"type":"object"},"masquerade":{"type":"object"},"model":{"type":"string"},"name":{"type":"string"},"passt":{"type":"object"},"pciAddress":{"type":"string"},"ports":{"items":{"properties":{"name":{"type":"string"},"port":{"format":"int32","type":"integer"},"protocol":{"type":"string"}},"required":["port"],"type":"object"},"type":"array"},"slirp":{"type":"object"},"sriov":{"type":"object"},"state":{"type":"string"},"tag":{"type":"string"}},"required":["name"],"type":"object"},"maxItems":256,"type":"array"},"logSerialConsole":{"type":"boolean"},"networkInterfaceMultiqueue":{"type":"boolean"},"panicDevices":{"items":{"properties":{"model":{"type":"string"}},"type":"object"},"type":"array"},"rng":{"type":"object"},"sound":{"properties":{"model":{"type":"string"},"name":{"type":"string"}},"required":["name"],"type":"object"},"tpm":{"properties":{"enabled":{"type":"boolean"},"persistent":{"type":"boolean"}},"type":"object"},"useVirtioTransitional":{"type":"boolean"},"video":{"properties":{"type":{"type":"string"}},"type":"object"},"watchdog":{"properties":{"diag288":{"properties":{"action":{"type":"string"}},"type":"object"},"i6300esb":{"properties":{"action":{"type":"string"}},"type":"object"},"name":{"type":"string"}},"required":["name"],"type":"object"}},"type":"object"},"features":{"properties":{"acpi":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"apic":{"properties":{"enabled":{"type":"boolean"},"endOfInterrupt":{"type":"boolean"}},"type":"object"},"hyperv":{"properties":{"evmcs":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"frequencies":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"ipi":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"reenlightenment":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"relaxed":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"reset":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"runtime":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"spinlocks":{"properties":{"enabled":{"type":"boolean"},"spinlocks":{"format":"int32","type":"integer"}},"type":"object"},"synic":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"synictimer":{"properties":{"direct":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"enabled":{"type":"boolean"}},"type":"object"},"tlbflush":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"vapic":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"vendorid":{"properties":{"enabled":{"type":"boolean"},"vendorid":{"type":"string"}},"type":"object"},"vpindex":{"properties":{"enabled":{"type":"boolean"}},"type":"object"}},"type":"object"},"hypervPassthrough":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"kvm":{"properties":{"hidden":{"type":"boolean"}},"type":"object"},"pvspinlock":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"smm":{"properties":{"enabled":{"type":"boolean"}},"type":"object"}},"type":"object"},"firmware":{"properties":{"acpi":{"properties":{"msdmNameRef":{"type":"string"},"slicNameRef":{"type":"string"}},"type":"object"},"bootloader":{"properties":{"bios":{"properties":{"useSerial":{"type":"boolean"}},"type":"object"},"efi":{"properties":{"persistent":{"type":"boolean"},"secureBoot":{"type":"boolean"}},"type":"object"}},"type":"object"},"kernelBoot":{"properties":{"container":{"properties":{"image":{"type":"string"},"imagePullPolicy":{"type":"string"},"imagePullSecret":{"type":"string"},"initrdPath":{"type":"string"},"kernelPath":{"type":"string"}},"required":["image"],"type":"object"},"kernelArgs":{"type":"string"}},"type":"object"},"serial":{"type":"string"},"uuid":{"type":"string"}},"type":"object"},"ioThreads":{"properties":{"supplementalPoolThreadCount":{"format":"int32","type":"integer"}},"type":"object"},"ioThreadsPolicy":{"type":"string"},"launchSecurity":{"properties":{"sev":{"properties":{"attestation":{"type":"object"},"dhCert":{"type":"string"},"policy":{"properties":{"encryptedState":{"type":"boolean"}},"type":"object"},"session":{"type":"string"}},"type":"object"},"snp":{"type":"object"},"tdx":{"type":"object"}},"type":"object"},"machine":{"properties":{"type":{"type":"string"}},"type":"object"},"memory":{"properties":{"guest":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"hugepages":{"properties":{"pageSize":{"type":"string"}},"type":"object"},"maxGuest":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true}},"type":"object"},"resources":{"properties":{"limits":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"},"overcommitGuestOverhead":{"type":"boolean"},"requests":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"}},"type":"object"}},"required":["devices"],"type":"object"},"evictionStrategy":{"type":"string"},"hostname":{"type":"string"},"livenessProbe":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"},"failureThreshold":{"format":"int32","type":"integer"},"guestAgentPing":{"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"path":{"type":"string"},"port":{"anyOf":[{"type":"integer"},{"type":"string"}],"x-kubernetes-int-or-string":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"initialDelaySeconds":{"format":"int32","type":"integer"},"periodSeconds":{"format":"int32","type":"integer"},"successThreshold":{"format":"int32","type":"integer"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"anyOf":[{"type":"integer"},{"type":"string"}],"x-kubernetes-int-or-string":true}},"required":["port"],"type":"object"},"timeoutSeconds":{"format":"int32","type":"integer"}},"type":"object"},"networks":{"items":{"properties":{"multus":{"properties":{"default":{"type":"boolean"},"networkName":{"type":"string"}},"required":["networkName"],"type":"object"},"name":{"type":"string"},"pod":{"properties":{"vmIPv6NetworkCIDR":{"type":"string"},"vmNetworkCIDR":{"type":"string"}},"type":"object"}},"required":["name"],"type":"object"},"maxItems":256,"type":"array"},"nodeSelector":{"additionalProperties":{"type":"string"},"type":"object"},"priorityClassName":{"type":"string"},"readinessProbe":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"},"failureThreshold":{"format":"int32","type":"integer"},"guestAgentPing":{"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"path":{"type":"string"},"port":{"anyOf":[{"type":"integer"},{"type":"string"}],"x-kubernetes-int-or-string":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"initialDelaySeconds":{"format":"int32","type":"integer"},"periodSeconds":{"format":"int32","type":"integer"},"successThreshold":{"format":"int32","type":"integer"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"anyOf":[{"type":"integer"},{"type":"string"}],"x-kubernetes-int-or-string":true}},"required":["port"],"type":"object"},"timeoutSeconds":{"format":"int32","type":"integer"}},"type":"object"},"resourceClaims":{"items":{"properties":{"name":{"type":"string"},"resourceClaimName":{"type":"string"},"resourceClaimTemplateName":{"type":"string"}},"required":["name"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["name"],"x-kubernetes-list-type":"map"},"schedulerName":{"type":"string"},"startStrategy":{"type":"string"},"subdomain":{"type":"string"},"terminationGracePeriodSeconds":{"format":"int64","type":"integer"},"tolerations":{"items":{"properties":{"effect":{"type":"string"},"key":{"type":"string"},"operator":{"type":"string"},"tolerationSeconds":{"format":"int64","type":"integer"},"value":{"type":"string"}},"type":"object"},"type":"array"},"topologySpreadConstraints":{"items":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"maxSkew":{"format":"int32","type":"integer"},"minDomains":{"format":"int32","type":"integer"},"nodeAffinityPolicy":{"type":"string"},"nodeTaintsPolicy":{"type":"string"},"topologyKey":{"type":"string"},"whenUnsatisfiable":{"type":"string"}},"required":["maxSkew","topologyKey","whenUnsatisfiable"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["topologyKey","whenUnsatisfiable"],"x-kubernetes-list-type":"map"},"volumes":{"items":{"properties":{"cloudInitConfigDrive":{"properties":{"networkData":{"type":"string"},"networkDataBase64":{"type":"string"},"networkDataSecretRef":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"secretRef":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"userData":{"type":"string"},"userDataBase64":{"type":"string"}},"type":"object"},"cloudInitNoCloud":{"properties":{"networkData":{"type":"string"},"networkDataBase64":{"type":"string"},"networkDataSecretRef":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"secretRef":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"userData":{"type":"string"},"userDataBase64":{"type":"string"}},"type":"object"},"configMap":{"properties":{"name":{"default":"","type":"string"},"optional":{"type":"boolean"},"volumeLabel":{"type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"containerDisk":{"properties":{"image":{"type":"string"},"imagePullPolicy":{"type":"string"},"imagePullSecret":{"type":"string"},"path":{"type":"string"}},"required":["image"],"type":"object"},"dataVolume":{"properties":{"hotpluggable":{"type":"boolean"},"name":{"type":"string"}},"required":["name"],"type":"object"},"downwardAPI":{"properties":{"fields":{"items":{"properties":{"fieldRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"}},"required":["fieldPath"],"type":"object","x-kubernetes-map-type":"atomic"},"mode":{"format":"int32","type":"integer"},"path":{"type":"string"},"resourceFieldRef":{"properties":{"containerName":{"type":"string"},"divisor":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"resource":{"type":"string"}},"required":["resource"],"type":"object","x-kubernetes-map-type":"atomic"}},"required":["path"],"type":"object"},"type":"array"},"volumeLabel":{"type":"string"}},"type":"object"},"downwardMetrics":{"type":"object"},"emptyDisk":{"properties":{"capacity":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true}},"required":["capacity"],"type":"object"},"ephemeral":{"properties":{"persistentVolumeClaim":{"properties":{"claimName":{"type":"string"},"readOnly":{"type":"boolean"}},"required":["claimName"],"type":"object"}},"type":"object"},"hostDisk":{"properties":{"capacity":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"path":{"type":"string"},"shared":{"type":"boolean"},"type":{"type":"string"}},"required":["path","type"],"type":"object"},"memoryDump":{"properties":{"claimName":{"type":"string"},"hotpluggable":{"type":"boolean"},"readOnly":{"type":"boolean"}},"required":["claimName"],"type":"object"},"name":{"type":"string"},"persistentVolumeClaim":{"properties":{"claimName":{"type":"string"},"hotpluggable":{"type":"boolean"},"readOnly":{"type":"boolean"}},"required":["claimName"],"type":"object"},"secret":{"properties":{"optional":{"type":"boolean"},"secretName":{"type":"string"},"volumeLabel":{"type":"string"}},"type":"object"},"serviceAccount":{"properties":{"serviceAccountName":{"type":"string"}},"type":"object"},"sysprep":{"properties":{"configMap":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"secret":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"}},"type":"object"}},"required":["name"],"type":"object"},"maxItems":256,"type":"array"}},"required":["domain"],"type":"object"}},"type":"object"},"updateVolumesStrategy":{"type":"string"}},"required":["template"],"type":"object"}},"type":"object"}},"type":"object"},"status":{"properties":{"addresses":{"items":{"properties":{"address":{"maxLength":256,"minLength":1,"type":"string"},"type":{"enum":["Hostname","ExternalIP","InternalIP","ExternalDNS","InternalDNS"],"type":"string"}},"required":["address","type"],"type":"object"},"type":"array"},"conditions":{"items":{"properties":{"lastTransitionTime":{"format":"date-time","type":"string"},"message":{"maxLength":10240,"minLength":1,"type":"string"},"reason":{"maxLength":256,"minLength":1,"type":"string"},"severity":{"maxLength":32,"type":"string"},"status":{"type":"string"},"type":{"maxLength":256,"minLength":1,"type":"string"}},"required":["lastTransitionTime","status","type"],"type":"object"},"type":"array"},"failureMessage":{"type":"string"},"failureReason":{"type":"string"},"loadBalancerConfigured":{"type":"boolean"},"nodeupdated":{"type":"boolean"},"ready":{"default":false,"type":"boolean"}},"required":["ready"],"type":"object"}},"type":"object"}},"served":true,"storage":true,"subresources":{"status":{}}}]}}
---
{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"annotations":{"controller-gen.kubebuilder.io/version":"v0.17.1"},"labels":{"cluster.x-k8s.io/provider":"infrastructure-guestcluster","cluster.x-k8s.io/v1beta1":"v1alpha1"},"name":"kubevirtmachinetemplates.infrastructure.cluster.x-k8s.io"},"spec":{"group":"infrastructure.cluster.x-k8s.io","names":{"categories":["cluster-api"],"kind":"KubevirtMachineTemplate","listKind":"KubevirtMachineTemplateList","plural":"kubevirtmachinetemplates","singular":"kubevirtmachinetemplate"},"scope":"Namespaced","versions":[{"name":"v1alpha1","schema":{"openAPIV3Schema":{"properties":{"apiVersion":{"type":"string"},"kind":{"type":"string"},"metadata":{"type":"object"},"spec":{"properties":{"template":{"properties":{"spec":{"properties":{"infraClusterSecretRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"},"resourceVersion":{"type":"string"},"uid":{"type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"providerID":{"type":"string"},"virtualMachineBootstrapCheck":{"properties":{"checkStrategy":{"default":"ssh","enum":["none","ssh"],"type":"string"}},"type":"object"},"virtualMachineTemplate":{"properties":{"metadata":{"nullable":true,"type":"object","x-kubernetes-preserve-unknown-fields":true},"spec":{"properties":{"dataVolumeTemplates":{"items":{"nullable":true,"properties":{"apiVersion":{"type":"string"},"kind":{"type":"string"},"metadata":{"nullable":true,"type":"object","x-kubernetes-preserve-unknown-fields":true},"spec":{"properties":{"checkpoints":{"items":{"properties":{"current":{"type":"string"},"previous":{"type":"string"}},"required":["current","previous"],"type":"object"},"type":"array"},"contentType":{"enum":["kubevirt","archive"],"type":"string"},"finalCheckpoint":{"type":"boolean"},"preallocation":{"type":"boolean"},"priorityClassName":{"type":"string"},"pvc":{"properties":{"accessModes":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"dataSource":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"}},"required":["kind","name"],"type":"object","x-kubernetes-map-type":"atomic"},"dataSourceRef":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"}},"required":["kind","name"],"type":"object"},"resources":{"properties":{"limits":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"},"requests":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"}},"type":"object"},"selector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"storageClassName":{"type":"string"},"volumeAttributesClassName":{"type":"string"},"volumeMode":{"type":"string"},"volumeName":{"type":"string"}},"type":"object"},"source":{"properties":{"blank":{"type":"object"},"gcs":{"properties":{"secretRef":{"type":"string"},"url":{"type":"string"}},"required":["url"],"type":"object"},"http":{"properties":{"certConfigMap":{"type":"string"},"extraHeaders":{"items":{"type":"string"},"type":"array"},"secretExtraHeaders":{"items":{"type":"string"},"type":"array"},"secretRef":{"type":"string"},"url":{"type":"string"}},"required":["url"],"type":"object"},"imageio":{"properties":{"certConfigMap":{"type":"string"},"diskId":{"type":"string"},"insecureSkipVerify":{"type":"boolean"},"secretRef":{"type":"string"},"url":{"type":"string"}},"required":["diskId","url"],"type":"object"},"pvc":{"properties":{"name":{"type":"string"},"namespace":{"type":"string"}},"required":["name","namespace"],"type":"object"},"registry":{"properties":{"certConfigMap":{"type":"string"},"imageStream":{"type":"string"},"platform":{"properties":{"architecture":{"type":"string"}},"type":"object"},"pullMethod":{"type":"string"},"secretRef":{"type":"string"},"url":{"type":"string"}},"type":"object"},"s3":{"properties":{"certConfigMap":{"type":"string"},"secretRef":{"type":"string"},"url":{"type":"string"}},"required":["url"],"type":"object"},"snapshot":{"properties":{"name":{"type":"string"},"namespace":{"type":"string"}},"required":["name","namespace"],"type":"object"},"upload":{"type":"object"},"vddk":{"properties":{"backingFile":{"type":"string"},"extraArgs":{"type":"string"},"initImageURL":{"type":"string"},"secretRef":{"type":"string"},"thumbprint":{"type":"string"},"url":{"type":"string"},"uuid":{"type":"string"}},"type":"object"}},"type":"object"},"sourceRef":{"properties":{"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"}},"required":["kind","name"],"type":"object"},"storage":{"properties":{"accessModes":{"items":{"type":"string"},"type":"array"},"dataSource":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"}},"required":["kind","name"],"type":"object","x-kubernetes-map-type":"atomic"},"dataSourceRef":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"}},"required":["kind","name"],"type":"object"},"resources":{"properties":{"limits":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"},"requests":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"}},"type":"object"},"selector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"storageClassName":{"type":"string"},"volumeMode":{"type":"string"},"volumeName":{"type":"string"}},"type":"object"}},"type":"object"},"status":{"nullable":true,"type":"object"}},"required":["spec"],"type":"object"},"type":"array"},"instancetype":{"properties":{"inferFromVolume":{"type":"string"},"inferFromVolumeFailurePolicy":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"revisionName":{"type":"string"}},"type":"object"},"preference":{"properties":{"inferFromVolume":{"type":"string"},"inferFromVolumeFailurePolicy":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"revisionName":{"type":"string"}},"type":"object"},"runStrategy":{"type":"string"},"running":{"type":"boolean"},"template":{"properties":{"metadata":{"nullable":true,"type":"object","x-kubernetes-preserve-unknown-fields":true},"spec":{"properties":{"accessCredentials":{"items":{"properties":{"sshPublicKey":{"properties":{"propagationMethod":{"properties":{"configDrive":{"type":"object"},"noCloud":{"type":"object"},"qemuGuestAgent":{"properties":{"users":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"set"}},"required":["users"],"type":"object"}},"type":"object"},"source":{"properties":{"secret":{"properties":{"secretName":{"type":"string"}},"required":["secretName"],"type":"object"}},"type":"object"}},"required":["propagationMethod","source"],"type":"object"},"userPassword":{"properties":{"propagationMethod":{"properties":{"qemuGuestAgent":{"type":"object"}},"type":"object"},"source":{"properties":{"secret":{"properties":{"secretName":{"type":"string"}},"required":["secretName"],"type":"object"}},"type":"object"}},"required":["propagationMethod","source"],"type":"object"}},"type":"object"},"maxItems":256,"type":"array","x-kubernetes-list-type":"atomic"},"affinity":{"properties":{"nodeAffinity":{"properties":{"preferredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"preference":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchFields":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object","x-kubernetes-map-type":"atomic"},"weight":{"format":"int32","type":"integer"}},"required":["preference","weight"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"requiredDuringSchedulingIgnoredDuringExecution":{"properties":{"nodeSelectorTerms":{"items":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchFields":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object","x-kubernetes-map-type":"atomic"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["nodeSelectorTerms"],"type":"object","x-kubernetes-map-type":"atomic"}},"type":"object"},"podAffinity":{"properties":{"preferredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"podAffinityTerm":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"mismatchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"namespaceSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"namespaces":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"topologyKey":{"type":"string"}},"required":["topologyKey"],"type":"object"},"weight":{"format":"int32","type":"integer"}},"required":["podAffinityTerm","weight"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"requiredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"mismatchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"namespaceSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"namespaces":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"topologyKey":{"type":"string"}},"required":["topologyKey"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"},"podAntiAffinity":{"properties":{"preferredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"podAffinityTerm":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"mismatchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"namespaceSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"namespaces":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"topologyKey":{"type":"string"}},"required":["topologyKey"],"type":"object"},"weight":{"format":"int32","type":"integer"}},"required":["podAffinityTerm","weight"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"requiredDuringSchedulingIgnoredDuringExecution":{"items":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"mismatchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"namespaceSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"namespaces":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"topologyKey":{"type":"string"}},"required":["topologyKey"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"}},"type":"object"},"architecture":{"type":"string"},"dnsConfig":{"properties":{"nameservers":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"options":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"searches":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"},"dnsPolicy":{"type":"string"},"domain":{"properties":{"chassis":{"properties":{"asset":{"type":"string"},"manufacturer":{"type":"string"},"serial":{"type":"string"},"sku":{"type":"string"},"version":{"type":"string"}},"type":"object"},"clock":{"properties":{"timer":{"properties":{"hpet":{"properties":{"present":{"type":"boolean"},"tickPolicy":{"type":"string"}},"type":"object"},"hyperv":{"properties":{"present":{"type":"boolean"}},"type":"object"},"kvm":{"properties":{"present":{"type":"boolean"}},"type":"object"},"pit":{"properties":{"present":{"type":"boolean"},"tickPolicy":{"type":"string"}},"type":"object"},"rtc":{"properties":{"present":{"type":"boolean"},"tickPolicy":{"type":"string"},"track":{"type":"string"}},"type":"object"}},"type":"object"},"timezone":{"type":"string"},"utc":{"properties":{"offsetSeconds":{"type":"integer"}},"type":"object"}},"type":"object","x-kubernetes-preserve-unknown-fields":true},"cpu":{"properties":{"cores":{"format":"int32","type":"integer"},"dedicatedCpuPlacement":{"type":"boolean"},"features":{"items":{"properties":{"name":{"type":"string"},"policy":{"type":"string"}},"required":["name"],"type":"object"},"type":"array"},"isolateEmulatorThread":{"type":"boolean"},"maxSockets":{"format":"int32","type":"integer"},"model":{"type":"string"},"numa":{"properties":{"guestMappingPassthrough":{"type":"object"}},"type":"object"},"realtime":{"properties":{"mask":{"type":"string"}},"type":"object"},"sockets":{"format":"int32","type":"integer"},"threads":{"format":"int32","type":"integer"}},"type":"object"},"devices":{"properties":{"autoattachGraphicsDevice":{"type":"boolean"},"autoattachInputDevice":{"type":"boolean"},"autoattachMemBalloon":{"type":"boolean"},"autoattachPodInterface":{"type":"boolean"},"autoattachSerialConsole":{"type":"boolean"},"autoattachVSOCK":{"type":"boolean"},"blockMultiQueue":{"type":"boolean"},"clientPassthrough":{"type":"object"},"disableHotplug":{"type":"boolean"},"disks":{"items":{"properties":{"blockSize":{"properties":{"custom":{"properties":{"discardGranularity":{"type":"integer"},"logical":{"type":"integer"},"physical":{"type":"integer"}},"type":"object"},"matchVolume":{"properties":{"enabled":{"type":"boolean"}},"type":"object"}},"type":"object"},"bootOrder":{"type":"integer"},"cache":{"type":"string"},"cdrom":{"properties":{"bus":{"type":"string"},"readonly":{"type":"boolean"},"tray":{"type":"string"}},"type":"object"},"changedBlockTracking":{"type":"boolean"},"dedicatedIOThread":{"type":"boolean"},"disk":{"properties":{"bus":{"type":"string"},"pciAddress":{"type":"string"},"readonly":{"type":"boolean"}},"type":"object"},"errorPolicy":{"type":"string"},"io":{"type":"string"},"lun":{"properties":{"bus":{"type":"string"},"readonly":{"type":"boolean"},"reservation":{"type":"boolean"}},"type":"object"},"name":{"type":"string"},"serial":{"type":"string"},"shareable":{"type":"boolean"},"tag":{"type":"string"}},"required":["name"],"type":"object"},"maxItems":256,"type":"array"},"downwardMetrics":{"type":"object"},"filesystems":{"items":{"properties":{"name":{"type":"string"},"virtiofs":{"type":"object"}},"required":["name","virtiofs"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"gpus":{"items":{"properties":{"claimName":{"type":"string"},"deviceName":{"type":"string"},"name":{"type":"string"},"requestName":{"type":"string"},"tag":{"type":"string"},"virtualGPUOptions":{"properties":{"display":{"properties":{"enabled":{"type":"boolean"},"ramFB":{"properties":{"enabled":{"type":"boolean"}},"type":"object"}},"type":"object"}},"type":"object"}},"required":["name"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"hostDevices":{"items":{"properties":{"claimName":{"type":"string"},"deviceName":{"type":"string"},"name":{"type":"string"},"requestName":{"type":"string"},"tag":{"type":"string"}},"required":["name"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"inputs":{"items":{"properties":{"bus":{"type":"string"},"name":{"type":"string"},"type":{"type":"string"}},"required":["name","type"],"type":"object"},"type":"array"},"interfaces":{"items":{"properties":{"acpiIndex":{"type":"integer"},"binding":{"properties":{"name":{"type":"string"}},"required":["name"],"type":"object"},"bootOrder":{"type":"integer"},"bridge":{"type":"object"},"dhcpOptions":{"properties":{"bootFileName":{"type":"string"},"ntpServers":{"items":{"type":"string"},"type":"array"},"privateOptions":{"items":{"properties":{"option":{"type":"integer"},"value":{"type":"string"}},"required":["option","value"],"type":"object"},"type":"array"},"tftpServerName":{"type":"string"}},"type":"object"},"macAddress":{"type":"string"},"macvtap":{"type":"object"},"masquerade":{"type":"object"},"model":{"type":"string"},"name":{"type":"string"},"passt":{"type":"object"},"pciAddress":{"type":"string"},"ports":{"items":{"properties":{"name":{"type":"string"},"port":{"format":"int32","type":"integer"},"protocol":{"type":"string"}},"required":["port"],"type":"object"},"type":"array"},"slirp":{"type":"object"},"sriov":{"type":"object"},"state":{"type":"string"},"tag":{"type":"string"}},"required":["name"],"type":"object"},"maxItems":256,"type":"array"},"logSerialConsole":{"type":"boolean"},"networkInterfaceMultiqueue":{"type":"boolean"},"panicDevices":{"items":{"properties":{"model":{"type":"string"}},"type":"object"},"type":"array"},"rng":{"type":"object"},"sound":{"properties":{"model":{"type":"string"},"name":{"type":"string"}},"required":["name"],"type":"object"},"tpm":{"properties":{"enabled":{"type":"boolean"},"persistent":{"type":"boolean"}},"type":"object"},"useVirtioTransitional":{"type":"boolean"},"video":{"properties":{"type":{"type":"string"}},"type":"object"},"watchdog":{"properties":{"diag288":{"properties":{"action":{"type":"string"}},"type":"object"},"i6300esb":{"properties":{"action":{"type":"string"}},"type":"object"},"name":{"type":"string"}},"required":["name"],"type":"object"}},"type":"object"},"features":{"properties":{"acpi":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"apic":{"properties":{"enabled":{"type":"boolean"},"endOfInterrupt":{"type":"boolean"}},"type":"object"},"hyperv":{"properties":{"evmcs":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"frequencies":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"ipi":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"reenlightenment":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"relaxed":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"reset":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"runtime":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"spinlocks":{"properties":{"enabled":{"type":"boolean"},"spinlocks":{"format":"int32","type":"integer"}},"type":"object"},"synic":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"synictimer":{"properties":{"direct":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"enabled":{"type":"boolean"}},"type":"object"},"tlbflush":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"vapic":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"vendorid":{"properties":{"enabled":{"type":"boolean"},"vendorid":{"type":"string"}},"type":"object"},"vpindex":{"properties":{"enabled":{"type":"boolean"}},"type":"object"}},"type":"object"},"hypervPassthrough":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"kvm":{"properties":{"hidden":{"type":"boolean"}},"type":"object"},"pvspinlock":{"properties":{"enabled":{"type":"boolean"}},"type":"object"},"smm":{"properties":{"enabled":{"type":"boolean"}},"type":"object"}},"type":"object"},"firmware":{"properties":{"acpi":{"properties":{"msdmNameRef":{"type":"string"},"slicNameRef":{"type":"string"}},"type":"object"},"bootloader":{"properties":{"bios":{"properties":{"useSerial":{"type":"boolean"}},"type":"object"},"efi":{"properties":{"persistent":{"type":"boolean"},"secureBoot":{"type":"boolean"}},"type":"object"}},"type":"object"},"kernelBoot":{"properties":{"container":{"properties":{"image":{"type":"string"},"imagePullPolicy":{"type":"string"},"imagePullSecret":{"type":"string"},"initrdPath":{"type":"string"},"kernelPath":{"type":"string"}},"required":["image"],"type":"object"},"kernelArgs":{"type":"string"}},"type":"object"},"serial":{"type":"string"},"uuid":{"type":"string"}},"type":"object"},"ioThreads":{"properties":{"supplementalPoolThreadCount":{"format":"int32","type":"integer"}},"type":"object"},"ioThreadsPolicy":{"type":"string"},"launchSecurity":{"properties":{"sev":{"properties":{"attestation":{"type":"object"},"dhCert":{"type":"string"},"policy":{"properties":{"encryptedState":{"type":"boolean"}},"type":"object"},"session":{"type":"string"}},"type":"object"},"snp":{"type":"object"},"tdx":{"type":"object"}},"type":"object"},"machine":{"properties":{"type":{"type":"string"}},"type":"object"},"memory":{"properties":{"guest":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"hugepages":{"properties":{"pageSize":{"type":"string"}},"type":"object"},"maxGuest":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true}},"type":"object"},"resources":{"properties":{"limits":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"},"overcommitGuestOverhead":{"type":"boolean"},"requests":{"additionalProperties":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"type":"object"}},"type":"object"}},"required":["devices"],"type":"object"},"evictionStrategy":{"type":"string"},"hostname":{"type":"string"},"livenessProbe":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"},"failureThreshold":{"format":"int32","type":"integer"},"guestAgentPing":{"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"path":{"type":"string"},"port":{"anyOf":[{"type":"integer"},{"type":"string"}],"x-kubernetes-int-or-string":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"initialDelaySeconds":{"format":"int32","type":"integer"},"periodSeconds":{"format":"int32","type":"integer"},"successThreshold":{"format":"int32","type":"integer"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"anyOf":[{"type":"integer"},{"type":"string"}],"x-kubernetes-int-or-string":true}},"required":["port"],"type":"object"},"timeoutSeconds":{"format":"int32","type":"integer"}},"type":"object"},"networks":{"items":{"properties":{"multus":{"properties":{"default":{"type":"boolean"},"networkName":{"type":"string"}},"required":["networkName"],"type":"object"},"name":{"type":"string"},"pod":{"properties":{"vmIPv6NetworkCIDR":{"type":"string"},"vmNetworkCIDR":{"type":"string"}},"type":"object"}},"required":["name"],"type":"object"},"maxItems":256,"type":"array"},"nodeSelector":{"additionalProperties":{"type":"string"},"type":"object"},"priorityClassName":{"type":"string"},"readinessProbe":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"type":"object"},"failureThreshold":{"format":"int32","type":"integer"},"guestAgentPing":{"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"path":{"type":"string"},"port":{"anyOf":[{"type":"integer"},{"type":"string"}],"x-kubernetes-int-or-string":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"initialDelaySeconds":{"format":"int32","type":"integer"},"periodSeconds":{"format":"int32","type":"integer"},"successThreshold":{"format":"int32","type":"integer"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"anyOf":[{"type":"integer"},{"type":"string"}],"x-kubernetes-int-or-string":true}},"required":["port"],"type":"object"},"timeoutSeconds":{"format":"int32","type":"integer"}},"type":"object"},"resourceClaims":{"items":{"properties":{"name":{"type":"string"},"resourceClaimName":{"type":"string"},"resourceClaimTemplateName":{"type":"string"}},"required":["name"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["name"],"x-kubernetes-list-type":"map"},"schedulerName":{"type":"string"},"startStrategy":{"type":"string"},"subdomain":{"type":"string"},"terminationGracePeriodSeconds":{"format":"int64","type":"integer"},"tolerations":{"items":{"properties":{"effect":{"type":"string"},"key":{"type":"string"},"operator":{"type":"string"},"tolerationSeconds":{"format":"int64","type":"integer"},"value":{"type":"string"}},"type":"object"},"type":"array"},"topologySpreadConstraints":{"items":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"type":"string"},"values":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"}},"required":["key","operator"],"type":"object"},"type":"array","x-kubernetes-list-type":"atomic"},"matchLabels":{"additionalProperties":{"type":"string"},"type":"object"}},"type":"object","x-kubernetes-map-type":"atomic"},"matchLabelKeys":{"items":{"type":"string"},"type":"array","x-kubernetes-list-type":"atomic"},"maxSkew":{"format":"int32","type":"integer"},"minDomains":{"format":"int32","type":"integer"},"nodeAffinityPolicy":{"type":"string"},"nodeTaintsPolicy":{"type":"string"},"topologyKey":{"type":"string"},"whenUnsatisfiable":{"type":"string"}},"required":["maxSkew","topologyKey","whenUnsatisfiable"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["topologyKey","whenUnsatisfiable"],"x-kubernetes-list-type":"map"},"volumes":{"items":{"properties":{"cloudInitConfigDrive":{"properties":{"networkData":{"type":"string"},"networkDataBase64":{"type":"string"},"networkDataSecretRef":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"secretRef":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"userData":{"type":"string"},"userDataBase64":{"type":"string"}},"type":"object"},"cloudInitNoCloud":{"properties":{"networkData":{"type":"string"},"networkDataBase64":{"type":"string"},"networkDataSecretRef":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"secretRef":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"userData":{"type":"string"},"userDataBase64":{"type":"string"}},"type":"object"},"configMap":{"properties":{"name":{"default":"","type":"string"},"optional":{"type":"boolean"},"volumeLabel":{"type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"containerDisk":{"properties":{"image":{"type":"string"},"imagePullPolicy":{"type":"string"},"imagePullSecret":{"type":"string"},"path":{"type":"string"}},"required":["image"],"type":"object"},"dataVolume":{"properties":{"hotpluggable":{"type":"boolean"},"name":{"type":"string"}},"required":["name"],"type":"object"},"downwardAPI":{"properties":{"fields":{"items":{"properties":{"fieldRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"}},"required":["fieldPath"],"type":"object","x-kubernetes-map-type":"atomic"},"mode":{"format":"int32","type":"integer"},"path":{"type":"string"},"resourceFieldRef":{"properties":{"containerName":{"type":"string"},"divisor":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"resource":{"type":"string"}},"required":["resource"],"type":"object","x-kubernetes-map-type":"atomic"}},"required":["path"],"type":"object"},"type":"array"},"volumeLabel":{"type":"string"}},"type":"object"},"downwardMetrics":{"type":"object"},"emptyDisk":{"properties":{"capacity":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true}},"required":["capacity"],"type":"object"},"ephemeral":{"properties":{"persistentVolumeClaim":{"properties":{"claimName":{"type":"string"},"readOnly":{"type":"boolean"}},"required":["claimName"],"type":"object"}},"type":"object"},"hostDisk":{"properties":{"capacity":{"anyOf":[{"type":"integer"},{"type":"string"}],"pattern":"^(\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\\+|-)?(([0-9]+(\\.[0-9]*)?)|(\\.[0-9]+))))?$","x-kubernetes-int-or-string":true},"path":{"type":"string"},"shared":{"type":"boolean"},"type":{"type":"string"}},"required":["path","type"],"type":"object"},"memoryDump":{"properties":{"claimName":{"type":"string"},"hotpluggable":{"type":"boolean"},"readOnly":{"type":"boolean"}},"required":["claimName"],"type":"object"},"name":{"type":"string"},"persistentVolumeClaim":{"properties":{"claimName":{"type":"string"},"hotpluggable":{"type":"boolean"},"readOnly":{"type":"boolean"}},"required":["claimName"],"type":"object"},"secret":{"properties":{"optional":{"type":"boolean"},"secretName":{"type":"string"},"volumeLabel":{"type":"string"}},"type":"object"},"serviceAccount":{"properties":{"serviceAccountName":{"type":"string"}},"type":"object"},"sysprep":{"properties":{"configMap":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"},"secret":{"properties":{"name":{"default":"","type":"string"}},"type":"object","x-kubernetes-map-type":"atomic"}},"type":"object"}},"required":["name"],"type":"object"},"maxItems":256,"type":"array"}},"required":["domain"],"type":"object"}},"type":"object"},"updateVolumesStrategy":{"type":"string"}},"required":["template"],"type":"object"}},"type":"object"}},"type":"object"}},"required":["spec"],"type":"object"}},"required":["template"],"type":"object"}},"type":"object"}},"served":true,"storage":true}]}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator
  namespace: guestcluster-system
spec:
  egress:
  - ports:
    - endPort: 65535
      port: 1
      protocol: TCP
  - ports:
    - port: 53
      protocol: UDP
  ingress:
  - ports:
    - port: http
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: guestcluster-operator
      app.kubernetes.io/name: guestcluster-operator
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator
  namespace: guestcluster-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/instance: guestcluster-operator
      app.kubernetes.io/name: guestcluster-operator
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator
  namespace: guestcluster-system
---
{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"annotations":{},"labels":{"cluster.x-k8s.io/provider":"infrastructure-guestcluster"},"name":"guestclusters.guestcluster.dev"},"spec":{"group":"guestcluster.dev","names":{"categories":["guestcluster"],"kind":"GuestCluster","plural":"guestclusters","shortNames":["gc"],"singular":"guestcluster"},"scope":"Namespaced","versions":[{"additionalPrinterColumns":[{"jsonPath":".status.conditions[?(@.type==\"Ready\")].status","name":"Ready","type":"string"},{"jsonPath":".status.conditions[?(@.type==\"Ready\")].reason","name":"Reason","type":"string"},{"jsonPath":".spec.version","name":"Version","type":"string"},{"jsonPath":".status.controlPlane.summary","name":"Control Plane","type":"string"},{"jsonPath":".status.workersSummary","name":"Workers","type":"string"},{"jsonPath":".status.endpoint","name":"Endpoint","type":"string"},{"jsonPath":".metadata.creationTimestamp","name":"Age","type":"date"}],"name":"v1alpha1","schema":{"openAPIV3Schema":{"description":"A Kubernetes cluster made of KubeVirt virtual machines.","properties":{"spec":{"description":"A Kubernetes cluster made of KubeVirt virtual machines.","properties":{"addons":{"default":{"cni":"Flannel"},"description":"What is applied into the guest and kept there.","properties":{"cni":{"default":"Flannel","description":"The guest's pod network: `Flannel` (VXLAN), or `None` to bring your own.","enum":["Flannel","None"],"type":"string"},"flannelImage":{"description":"A copy of flannel's image in a registry of your own. A change is applied in place.","maxLength":500,"nullable":true,"pattern":"^[-A-Za-z0-9._:/@]+$","type":"string"}},"type":"object"},"capacityPolicy":{"default":"Warn","description":"What follows if the loss of a host would leave machines without a host: `Enforce`, no machine\nis added that would make it so; `Warn`, it is added and the condition `CapacityAvailable`\ntells; or `Ignore`. Machines that exist are never touched because of it.","enum":["Enforce","Warn","Ignore"],"type":"string"},"capacityScope":{"default":"Host","description":"Whose loss `capacityPolicy` is about: `Host`, that of any one host; or `Zone`, that of all hosts\nwith one value of the label `topology.kubernetes.io/zone` as well.","enum":["Host","Zone"],"type":"string"},"controlPlane":{"default":{"apiServer":{},"certificateValidityPeriod":"8760h","controllerManager":{},"drainTimeoutSeconds":0,"endpoint":{"port":6443,"type":"LoadBalancer"},"etcd":{},"machine":{"cpu":4,"isolateEmulatorThread":false,"memory":"8Gi","rootDisk":{"size":"20Gi"}},"placement":{},"scheduler":{}},"description":"The machines that run the guest's API servers and etcd.","properties":{"apiServer":{"default":{},"description":"Extra arguments of kube-apiserver.","properties":{"extraArgs":{"additionalProperties":{"type":"string"},"description":"Arguments by name, without leading dashes.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"arguments are written without leading dashes: v, not --v","rule":"!self.exists(k, k.startsWith('-'))"}]}},"type":"object","x-kubernetes-validations":[{"message":"the operator sets addresses, port and ranges of the API server: leave these arguments out","rule":"!has(self.extraArgs) || !self.extraArgs.exists(k, k in ['advertise-address', 'bind-address', 'etcd-servers', 'secure-port', 'service-cluster-ip-range'])"}]},"audit":{"description":"Audit logging to `/var/log/kubernetes/audit/audit.log` on each control-plane machine.","nullable":true,"properties":{"policy":{"description":"An `audit.k8s.io/v1` Policy. `apiVersion` and `kind` may be omitted.","properties":{"omitStages":{"description":"Stages for which no event is logged.","items":{"enum":["RequestReceived","ResponseStarted","ResponseComplete","Panic"],"type":"string"},"type":"array"},"rules":{"description":"Audit rules. The first match applies.","items":{"properties":{"level":{"description":"How much of a matching request is logged.","enum":["None","Metadata","Request","RequestResponse"],"type":"string"},"omitStages":{"description":"Stages for which no event is logged.","items":{"enum":["RequestReceived","ResponseStarted","ResponseComplete","Panic"],"type":"string"},"type":"array"}},"required":["level"],"type":"object","x-kubernetes-preserve-unknown-fields":true},"minItems":1,"type":"array"}},"required":["rules"],"type":"object","x-kubernetes-preserve-unknown-fields":true}},"required":["policy"],"type":"object"},"certificateValidityPeriod":{"default":"8760h","description":"How long the certificates of a machine live, in hours or minutes such as `8760h` (kubeadm's\n`certificateValidityPeriod`). A machine is replaced when a third of that is left.","maxLength":10,"type":"string","x-kubernetes-validations":[{"message":"certificateValidityPeriod must be hours or minutes up to ten years, written like 8760h","rule":"self.matches('^[1-9][0-9]*[hm]$') && duration(self) >= duration('2m') && duration(self) <= duration('87600h')"}]},"controllerManager":{"default":{},"description":"Extra arguments of kube-controller-manager.","properties":{"extraArgs":{"additionalProperties":{"type":"string"},"description":"Arguments by name, without leading dashes.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"arguments are written without leading dashes: v, not --v","rule":"!self.exists(k, k.startsWith('-'))"}]}},"type":"object","x-kubernetes-validations":[{"message":"the controller manager has its ranges from spec.network: leave these arguments out","rule":"!has(self.extraArgs) || !self.extraArgs.exists(k, k in ['allocate-node-cidrs', 'cluster-cidr', 'service-cluster-ip-range'])"}]},"drainTimeoutSeconds":{"default":0,"description":"How long the drain of a machine may wait for Pods to go, in seconds; 0 waits as long as their\nPodDisruptionBudgets ask.","format":"int32","maximum":86400.0,"minimum":0.0,"type":"integer"},"encryptionAtRest":{"description":"Encrypt the guest's Secrets in etcd with a generated key, which is stored in the Secret\n`<cluster>-encryption`. Immutable.","type":"boolean"},"endpoint":{"default":{"port":6443,"type":"LoadBalancer"},"description":"How the guest's API is reached.","properties":{"annotations":{"additionalProperties":{"type":"string"},"description":"Annotations of the Service, for the load balancer.","type":"object"},"certSANs":{"description":"More names and addresses for the API server's certificate. A new one comes with new\ncontrol-plane machines, one after another; one that is removed goes when they are next replaced.","items":{"maxLength":253,"minLength":1,"type":"string"},"maxItems":32,"type":"array","x-kubernetes-validations":[{"message":"certSANs must be IP addresses or DNS names in small letters, such as api.example.com or *.example.com","rule":"self.all(n, isIP(n) || (n.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$') && !n.matches('^[0-9.]*$')))"}]},"host":{"description":"Name or address under which clients reach it: needed for External and NodePort; for\nLoadBalancer a DNS name of yours that points to it. It may change, if clients and machines reach\nthe guest's API under the new one as under the old one until every machine has been replaced.","maxLength":253,"minLength":1,"nullable":true,"type":"string","x-kubernetes-validations":[{"message":"endpoint.host must be an IP address or a DNS name, without scheme and port","rule":"isIP(self) || (self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$') && !self.matches('^[0-9.]*$'))"}]},"loadBalancerClass":{"description":"`loadBalancerClass` of the Service.","maxLength":316,"minLength":1,"nullable":true,"type":"string"},"port":{"default":6443,"description":"Port under which clients reach it.","format":"int32","maximum":65535.0,"minimum":1.0,"type":"integer"},"sourceRanges":{"description":"`loadBalancerSourceRanges` of the Service: who may reach the API. The operator adds the\ninfrastructure's pod CIDRs, because the guest's machines use the endpoint too.","items":{"maxLength":43,"type":"string"},"maxItems":64,"nullable":true,"type":"array","x-kubernetes-validations":[{"message":"sourceRanges must be ranges such as 203.0.113.0/24","rule":"self.all(r, isCIDR(r))"}]},"type":{"default":"LoadBalancer","description":"`LoadBalancer`, `NodePort`, `ClusterIP`, or `External` for a host and port of your own that\nforward to the Service `<cluster>-api`.","enum":["LoadBalancer","NodePort","ClusterIP","External"],"type":"string"}},"type":"object","x-kubernetes-validations":[{"message":"endpoint of type External or NodePort needs host: the name or address under which clients reach it","rule":"!(self.type in ['External', 'NodePort']) || has(self.host)"},{"message":"endpoint of type External needs the port on which clients reach it","rule":"self.type != 'External' || self.port > 0"},{"message":"endpoint of type NodePort: port must lie in 30000-32767, or be left out to have one allocated","rule":"self.type != 'NodePort' || self.port == 6443 || (self.port >= 30000 && self.port <= 32767)"},{"message":"loadBalancerClass and sourceRanges belong to an endpoint of type LoadBalancer: remove them or change the type","rule":"self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) && !has(self.sourceRanges))"},{"message":"type and port of the endpoint cannot be changed, since they are part of kubeconfigs of machines and people: change host, or create a new cluster","rule":"self.type == oldSelf.type && self.port == oldSelf.port"},{"message":"loadBalancerClass cannot be changed, since that of a Service cannot: create a new cluster","rule":"has(self.loadBalancerClass) ? (has(oldSelf.loadBalancerClass) && self.loadBalancerClass == oldSelf.loadBalancerClass) : !has(oldSelf.loadBalancerClass)"}]},"etcd":{"default":{},"description":"Extra arguments of etcd.","properties":{"extraArgs":{"additionalProperties":{"type":"string"},"description":"Arguments by name, without leading dashes.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"arguments are written without leading dashes: v, not --v","rule":"!self.exists(k, k.startsWith('-'))"}]}},"type":"object","x-kubernetes-validations":[{"message":"the operator sets etcd's addresses, name, data folder and how peers know each other so that members survive a restart: leave these arguments out","rule":"!has(self.extraArgs) || !self.extraArgs.exists(k, k in ['client-cert-auth', 'peer-client-cert-auth', 'listen-client-urls', 'listen-peer-urls', 'advertise-client-urls', 'initial-advertise-peer-urls', 'initial-cluster', 'initial-cluster-state', 'name', 'data-dir', 'peer-skip-client-san-verification', 'peer-client-cert-file', 'peer-client-key-file'])"}]},"machine":{"default":{"cpu":4,"isolateEmulatorThread":false,"memory":"8Gi","rootDisk":{"size":"20Gi"}},"description":"Size and disks of each machine.","properties":{"annotations":{"additionalProperties":{"maxLength":4096,"type":"string"},"description":"Extra annotations on the VM, the VMI and the launcher Pod.","maxProperties":32,"type":"object"},"cpu":{"default":4,"description":"Number of vCPUs, as `4` or `\"4\"`.","nullable":false,"pattern":"^[0-9]{1,3}$","x-kubernetes-int-or-string":true,"x-kubernetes-validations":[{"message":"cpu must be a whole number from 1 to 256","rule":"int(self) >= 1 && int(self) <= 256"}]},"cpuModel":{"description":"`host-passthrough`, `host-model` or a libvirt model such as `EPYC-Rome`. Default: KubeVirt's.","maxLength":63,"nullable":true,"pattern":"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$","type":"string"},"cpuOvercommit":{"description":"vCPUs per requested host CPU: with 4, a machine of 8 vCPUs requests 2 CPUs. Workers only; needs\n`dedicatedCPU: false`.","format":"double","maximum":32.0,"minimum":1.0,"nullable":true,"type":"number"},"dataDisks":{"description":"Extra blank disks, attached unformatted. They are deleted when their machine is replaced.","items":{"description":"An extra blank disk.","properties":{"accessMode":{"description":"Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty.","enum":["ReadWriteOnce","ReadWriteMany"],"nullable":true,"type":"string"},"name":{"description":"Name and serial of the disk. The guest finds it at `/dev/disk/by-id/virtio-<name>`.","maxLength":20,"pattern":"^[a-z]([-a-z0-9]*[a-z0-9])?$","type":"string"},"size":{"default":"20Gi","description":"Size, such as `20Gi`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"size must be a quantity of at least 1Gi, written like 20Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0"}]},"storageClassName":{"description":"StorageClass; default: the cluster's default class.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"volumeMode":{"description":"Volume mode of the PVC. Default: what CDI's StorageProfile of the class says.","enum":["Filesystem","Block"],"nullable":true,"type":"string"}},"required":["name"],"type":"object"},"maxItems":8,"type":"array","x-kubernetes-list-map-keys":["name"],"x-kubernetes-list-type":"map","x-kubernetes-validations":[{"message":"the disk name etcd is reserved for etcdDisk: choose another name","rule":"self.all(d, d.name != 'etcd')"}]},"dedicatedCPU":{"description":"Pin each vCPU to a host CPU (the default). Set to false on hosts without the static CPU manager;\nthe launcher Pod stays Guaranteed unless `cpuOvercommit` is set.","type":"boolean"},"etcdDisk":{"description":"A disk of its own for etcd; default: on the root disk.","nullable":true,"properties":{"accessMode":{"description":"Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty.","enum":["ReadWriteOnce","ReadWriteMany"],"nullable":true,"type":"string"},"size":{"default":"20Gi","description":"Size, such as `20Gi`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"size must be a quantity of at least 1Gi, written like 20Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0"}]},"storageClassName":{"description":"StorageClass; default: the cluster's default class.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"volumeMode":{"description":"Volume mode of the PVC. Default: what CDI's StorageProfile of the class says.","enum":["Filesystem","Block"],"nullable":true,"type":"string"}},"type":"object"},"firmware":{"description":"`BIOS` (the default), or `EFI` without Secure Boot.","enum":["BIOS","EFI"],"type":"string"},"hugepages":{"description":"Back the memory with huge pages of this size: `2Mi` or `1Gi`.","maxLength":3,"nullable":true,"type":"string","x-kubernetes-validations":[{"message":"hugepages must be 2Mi or 1Gi","rule":"self in ['2Mi', '1Gi']"}]},"isolateEmulatorThread":{"default":false,"description":"One more pinned CPU for the hypervisor's own thread.","type":"boolean"},"labels":{"additionalProperties":{"type":"string"},"description":"Extra labels on the VM, the VMI and the launcher Pod.","maxProperties":32,"type":"object"},"memory":{"default":"8Gi","description":"Memory, such as `8Gi`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"memory must be a quantity from 1Gi to 4Ti, written like 8Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0 && quantity(self).compareTo(quantity('4Ti')) <= 0"}]},"networkMultiqueue":{"description":"Give the network interface one queue per vCPU.","type":"boolean"},"numa":{"description":"How a machine sees its host's memory nodes.","enum":["Passthrough"],"nullable":true,"type":"string"},"priorityClassName":{"description":"PriorityClass of the machine's launcher Pod.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"rootDisk":{"default":{"size":"20Gi"},"description":"The disk that the image is cloned to.","properties":{"accessMode":{"description":"Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty.","enum":["ReadWriteOnce","ReadWriteMany"],"nullable":true,"type":"string"},"size":{"default":"20Gi","description":"Size, such as `20Gi`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"size must be a quantity of at least 1Gi, written like 20Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0"}]},"storageClassName":{"description":"StorageClass; default: the cluster's default class.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"volumeMode":{"description":"Volume mode of the PVC. Default: what CDI's StorageProfile of the class says.","enum":["Filesystem","Block"],"nullable":true,"type":"string"}},"type":"object"}},"type":"object","x-kubernetes-validations":[{"message":"numa needs hugepages as well: set hugepages to 2Mi or 1Gi","rule":"!has(self.numa) || has(self.hugepages)"},{"message":"numa and isolateEmulatorThread need dedicated CPUs: remove them, or remove dedicatedCPU: false","rule":"!has(self.dedicatedCPU) || self.dedicatedCPU || !(has(self.numa) || self.isolateEmulatorThread)"},{"message":"dedicated CPUs cannot be overcommitted: set dedicatedCPU: false, or remove cpuOvercommit","rule":"!has(self.cpuOvercommit) || (has(self.dedicatedCPU) && !self.dedicatedCPU)"},{"message":"the machine is too small for kubeadm: give a control plane at least 2 CPUs and 2Gi of memory","rule":"int(self.cpu) >= 2 && (!isQuantity(self.memory) || quantity(self.memory).compareTo(quantity('1750Mi')) >= 0)"},{"message":"control-plane machines are always Guaranteed: remove cpuOvercommit","rule":"!has(self.cpuOvercommit)"}]},"node":{"description":"Node settings for control-plane machines, merged over `spec.node`.","properties":{"files":{"description":"Files to write before any command runs.","items":{"description":"A file on each node.","properties":{"configMapKeyRef":{"description":"Content from a ConfigMap's `data` or `binaryData`.","nullable":true,"properties":{"key":{"description":"The key.","maxLength":253,"minLength":1,"type":"string"},"name":{"description":"Name of the object. It must have the label `guestcluster.dev/node-files=true`.","maxLength":253,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"}},"required":["key","name"],"type":"object"},"content":{"description":"Inline content.","nullable":true,"type":"string"},"path":{"description":"Absolute path.","maxLength":1024,"pattern":"^(/[^/]+)+$","type":"string"},"permissions":{"description":"Octal mode, quoted. Default: `\"0600\"` for content from a Secret, otherwise `\"0644\"`.","nullable":true,"pattern":"^[0-7]{3,4}$","type":"string"},"secretKeyRef":{"description":"Content from a Secret.","nullable":true,"properties":{"key":{"description":"The key.","maxLength":253,"minLength":1,"type":"string"},"name":{"description":"Name of the object. It must have the label `guestcluster.dev/node-files=true`.","maxLength":253,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"}},"required":["key","name"],"type":"object"}},"required":["path"],"type":"object","x-kubernetes-validations":[{"message":"a file needs exactly one of content, secretKeyRef and configMapKeyRef","rule":"(has(self.content) ? 1 : 0) + (has(self.secretKeyRef) ? 1 : 0) + (has(self.configMapKeyRef) ? 1 : 0) == 1"}]},"maxItems":64,"type":"array"},"kubelet":{"description":"Kubelet settings.","properties":{"evictionHard":{"additionalProperties":{"type":"string"},"description":"Hard eviction thresholds, such as `memory.available: 500Mi`. Other signals keep their defaults.","maxProperties":8,"type":"object"},"extraArgs":{"additionalProperties":{"type":"string"},"description":"Flags by name, without leading dashes.","maxProperties":64,"type":"object"},"kubeReserved":{"additionalProperties":{"type":"string"},"description":"Resources reserved for Kubernetes daemons. Overrides the computed reservation by key.","maxProperties":4,"type":"object"},"maxPods":{"description":"Maximum number of Pods on a Node. Each Node has a /24 for its Pods.","format":"int32","maximum":250.0,"minimum":10.0,"nullable":true,"type":"integer"},"systemReserved":{"additionalProperties":{"type":"string"},"description":"Resources reserved for the operating system.","maxProperties":4,"type":"object"}},"type":"object"},"ntpServers":{"description":"NTP servers. Default: those of the image.","items":{"maxLength":253,"pattern":"^[-A-Za-z0-9.:]+$","type":"string"},"maxItems":8,"type":"array"},"postKubeadmCommands":{"description":"Lines of one `sh -e` script that runs as root after kubeadm. A failure is logged to the serial\nconsole; the Node has joined by then and stays.","items":{"type":"string"},"maxItems":64,"type":"array"},"preKubeadmCommands":{"description":"Lines of one `sh -e` script that runs as root before kubeadm. A failure fails the bootstrap.","items":{"type":"string"},"maxItems":64,"type":"array"},"proxy":{"description":"HTTP proxy for containerd and for the commands.","nullable":true,"properties":{"httpProxy":{"description":"Proxy URL for HTTP requests.","maxLength":1000,"nullable":true,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"httpsProxy":{"description":"Proxy URL for HTTPS requests.","maxLength":1000,"nullable":true,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"noProxy":{"description":"Hosts, domains and CIDRs to reach directly. Loopback and the guest's own endpoint, CIDRs and\nDNS domain are always added.","items":{"maxLength":253,"pattern":"^[-A-Za-z0-9._:/*]+$","type":"string"},"maxItems":64,"type":"array"}},"type":"object"},"registryMirrors":{"description":"Mirrors that containerd tries before a registry.","items":{"description":"The mirrors of one registry.","properties":{"endpoints":{"description":"URLs of the mirrors, in order. A URL whose path contains `/v2/` is used as the API root.","items":{"maxLength":1000,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"maxItems":8,"minItems":1,"type":"array"},"registry":{"description":"Host and optional port of the registry, or `_default` for all registries.","maxLength":253,"pattern":"^(_default|[a-z0-9][-a-z0-9.]*(:[0-9]+)?)$","type":"string"}},"required":["endpoints","registry"],"type":"object"},"maxItems":32,"type":"array"},"sshAuthorizedKeys":{"description":"Public keys that may log in as the user `guestcluster`, who has sudo. Without keys the user is\nnot created.","items":{"maxLength":4096,"pattern":"^[^\\n]*(ssh|ecdsa)-\\S+ AAAA[^\\n]+\\n?$","type":"string"},"maxItems":32,"type":"array"},"trustedCAs":{"description":"PEM certificates to add to the operating system's trust store.","items":{"type":"string"},"maxItems":16,"type":"array"}},"type":"object"},"oidc":{"description":"Authentication with OpenID Connect tokens.","nullable":true,"properties":{"ca":{"description":"PEM certificates of the provider's CA. Default: the machine's trust store.","maxLength":65536,"nullable":true,"type":"string"},"clientID":{"description":"The audience that tokens must have.","maxLength":253,"minLength":1,"type":"string"},"groupsClaim":{"description":"Claim with the user's groups.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"groupsPrefix":{"description":"Prefix of group names.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"issuerURL":{"description":"HTTPS URL of the provider, as in the `iss` claim.","maxLength":1000,"pattern":"^https://[^\\s?#@]+$","type":"string"},"usernameClaim":{"description":"Claim with the user name. Default: `sub`.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"usernamePrefix":{"description":"Prefix of user names; `-` for none.","maxLength":253,"minLength":1,"nullable":true,"type":"string"}},"required":["clientID","issuerURL"],"type":"object"},"placement":{"default":{},"description":"Which hosts may carry them.","properties":{"nodeSelector":{"additionalProperties":{"type":"string"},"description":"Labels that a host must have.","type":"object"},"tolerations":{"description":"Taints of hosts that are tolerated.","items":{"description":"A tolerated taint, as in a Pod.","properties":{"effect":{"description":"Effect; empty means all effects.","nullable":true,"type":"string"},"key":{"description":"Key of the taint; empty with operator `Exists` tolerates all.","nullable":true,"type":"string"},"operator":{"description":"`Exists` or `Equal` (default).","nullable":true,"type":"string"},"value":{"description":"Value that must be equal.","nullable":true,"type":"string"}},"type":"object"},"type":"array"}},"type":"object"},"replicas":{"description":"Number of control-plane machines: 1, 3 or 5, each on a host of its own. Default: 3, or 1 with\n`profile: Lab`.","format":"int32","type":"integer","x-kubernetes-validations":[{"message":"replicas must be 1, 3 or 5: etcd needs an odd number of members; write 3 to survive the loss of one host, 5 for two","rule":"self in [1, 3, 5]"}]},"scheduler":{"default":{},"description":"Extra arguments of kube-scheduler.","properties":{"extraArgs":{"additionalProperties":{"type":"string"},"description":"Arguments by name, without leading dashes.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"arguments are written without leading dashes: v, not --v","rule":"!self.exists(k, k.startsWith('-'))"}]}},"type":"object"}},"type":"object","x-kubernetes-validations":[{"message":"encryptionAtRest is immutable, because API servers without the key could not read Secrets during the rollout: create a new cluster","rule":"(has(self.encryptionAtRest) && self.encryptionAtRest) == (has(oldSelf.encryptionAtRest) && oldSelf.encryptionAtRest)"}]},"deletion":{"default":{"disks":"Delete","protected":false},"description":"What deletion may do.","properties":{"disks":{"default":"Delete","description":"What becomes of the machines' disks when the cluster is deleted.","enum":["Delete","Retain"],"type":"string"},"protected":{"default":false,"description":"Refuse deletion of the cluster, and of its namespace, until this is false again.","type":"boolean"}},"type":"object"},"image":{"description":"Where the machines' root disks come from; imported once per namespace and cloned per machine.","properties":{"caConfigMap":{"description":"ConfigMap with the CA certificates of `registry` or `http`. Changing it replaces no machine.","maxLength":253,"minLength":1,"nullable":true,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"},"dataSource":{"description":"A CDI DataSource. It is copied once, so later updates of the DataSource do not reach the guest.","nullable":true,"properties":{"name":{"description":"Name of the DataSource.","maxLength":253,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"},"namespace":{"description":"Default: the GuestCluster's namespace. It must have the label\n`guestcluster.dev/shared-images=true`.","maxLength":253,"minLength":1,"nullable":true,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"}},"required":["name"],"type":"object"},"http":{"description":"A file served over HTTP. Needs CDI v1.65 or later, which verifies the checksum.","nullable":true,"properties":{"checksum":{"description":"Its digest, `sha256:<64 hexadecimal digits>`.","maxLength":71,"type":"string","x-kubernetes-validations":[{"message":"image.http.checksum must be sha256:<64 hexadecimal digits>","rule":"self.matches('^sha256:[0-9a-f]{64}$')"}]},"url":{"description":"Where it is.","maxLength":1000,"minLength":1,"type":"string","x-kubernetes-validations":[{"message":"image.http.url must start with https:// or http://","rule":"self.startsWith('https://') || self.startsWith('http://')"}]}},"required":["checksum","url"],"type":"object"},"pullMethod":{"description":"Who pulls from `registry`: CDI's importer (`Pod`, the default), or a host's container runtime\nwith its credentials, CAs and mirrors (`Node`). Changing it replaces no machine.","enum":["Pod","Node"],"type":"string"},"pullSecret":{"description":"Secret with the credentials for `registry` or `http`, in CDI's format: the keys `accessKeyId`\n(user) and `secretKey` (password). Anyone who can edit a GuestCluster can use any such Secret in\nits namespace. Changing it replaces no machine.","maxLength":253,"minLength":1,"nullable":true,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"},"pvc":{"description":"A PVC that holds the disk.","nullable":true,"properties":{"name":{"description":"Name of the PVC.","maxLength":253,"minLength":1,"type":"string"},"namespace":{"description":"Default: the GuestCluster's namespace. Any other needs the label\n`guestcluster.dev/shared-images=true`.","maxLength":253,"minLength":1,"nullable":true,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"}},"required":["name"],"type":"object"},"registry":{"description":"A container disk in a registry, with tag or digest.","maxLength":500,"minLength":1,"nullable":true,"type":"string","x-kubernetes-validations":[{"message":"image.registry needs a registry and a tag or digest, such as registry.example.com/guest/node:v1.36.3@sha256:<64 hexadecimal digits>","rule":"self.matches('^[^@]+@sha256:[0-9a-f]{64}$') || self.matches('^[^@]*/[^/:@]+:[A-Za-z0-9_][A-Za-z0-9_.-]*$')"}]}},"type":"object","x-kubernetes-validations":[{"message":"image needs exactly one source: write one of registry, http, pvc or dataSource","rule":"[has(self.registry), has(self.pvc), has(self.http), has(self.dataSource)].filter(x, x).size() == 1"},{"message":"pullSecret and caConfigMap apply only to a registry or http source: remove them","rule":"has(self.registry) || has(self.http) || !(has(self.pullSecret) || has(self.caConfigMap))"},{"message":"pullMethod Node needs a registry source and uses the hosts' credentials and CAs: set registry, and remove pullSecret and caConfigMap","rule":"!has(self.pullMethod) || self.pullMethod == 'Pod' || (has(self.registry) && !has(self.caConfigMap) && !has(self.pullSecret))"}]},"imageRepository":{"description":"Registry and path from which the control-plane, kube-proxy and CoreDNS images are pulled. Default:\nkubeadm's. A change replaces the control-plane machines.","maxLength":253,"nullable":true,"pattern":"^[a-z0-9][-a-z0-9.]*(:[0-9]+)?(/[a-z0-9][-a-z0-9._]*)*$","type":"string"},"maintenance":{"default":{"migration":{}},"description":"How machines are moved off their hosts.","properties":{"migration":{"default":{},"description":"Limits of moves to another host while a machine runs. Machines with devices never move so.","properties":{"bandwidthPerMigration":{"description":"How much one migration may send in a second, such as `1Gi`. Default: what KubeVirt is set to for\nits whole cluster, which is no limit unless somebody wrote one. A machine whose memory does not\npass within 20 minutes at this pace is not migrated, but shut down and started elsewhere.","maxLength":20,"nullable":true,"type":"string","x-kubernetes-validations":[{"message":"bandwidthPerMigration must be a quantity of at least 1Mi, which may pass in a second, written like 1Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Mi')) >= 0"}]}},"type":"object"}},"type":"object"},"network":{"default":{"dnsDomain":"cluster.local","machine":{"binding":"Bridge"},"podCIDR":"10.200.0.0/16","serviceCIDR":"10.201.0.0/16"},"description":"Ranges and the machines' network.","properties":{"dnsDomain":{"default":"cluster.local","description":"DNS domain of the guest's Services.","maxLength":100,"type":"string","x-kubernetes-validations":[{"message":"dnsDomain must be a DNS name such as cluster.local","rule":"self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')"}]},"machine":{"default":{"binding":"Bridge"},"description":"The machines' own network.","properties":{"binding":{"default":"Bridge","description":"KubeVirt's binding: `Bridge`; or `Masquerade`, under which machines can live-migrate if each of\ntheir disks has `accessMode: ReadWriteMany`. With `Masquerade` every machine, worker or not, has\na Service of its own, whose address is the Node's. Of the ports of a Node only those of that\nService are reached under it: the kubelet's, the pod network's, and on control-plane machines\nthe API server's and etcd's; NodePorts are not among them.","enum":["Bridge","Masquerade"],"type":"string"}},"type":"object"},"podCIDR":{"default":"10.200.0.0/16","description":"Range of the guest's pods.","maxLength":18,"type":"string","x-kubernetes-validations":[{"message":"podCIDR must be an IPv4 range of /8 to /20 that starts at its first address, such as 10.200.0.0/16","rule":"isCIDR(self) && cidr(self).ip().family() == 4 && cidr(self) == cidr(self).masked() && cidr(self).prefixLength() >= 8 && cidr(self).prefixLength() <= 20"}]},"serviceCIDR":{"default":"10.201.0.0/16","description":"Range of the guest's Services.","maxLength":18,"type":"string","x-kubernetes-validations":[{"message":"serviceCIDR must be an IPv4 range of /12 to /24 that starts at its first address, such as 10.201.0.0/16","rule":"isCIDR(self) && cidr(self).ip().family() == 4 && cidr(self) == cidr(self).masked() && cidr(self).prefixLength() >= 12 && cidr(self).prefixLength() <= 24"}]}},"type":"object","x-kubernetes-validations":[{"message":"network cannot be changed: addresses are part of certificates and of every Node; create a new cluster","rule":"self == oldSelf"},{"message":"podCIDR and serviceCIDR overlap: choose two ranges apart, such as 10.200.0.0/16 and 10.201.0.0/16","rule":"!isCIDR(self.podCIDR) || !isCIDR(self.serviceCIDR) || (!cidr(self.podCIDR).containsIP(cidr(self.serviceCIDR).ip()) && !cidr(self.serviceCIDR).containsIP(cidr(self.podCIDR).ip()))"},{"message":"with binding Masquerade every machine sees itself as 10.0.2.2: choose a podCIDR and a serviceCIDR without 10.0.2.0/24","rule":"self.machine.binding != 'Masquerade' || [self.podCIDR, self.serviceCIDR].all(r, !isCIDR(r) || !cidr(r).containsIP('10.0.2.2'))"}]},"node":{"description":"Operating system and kubelet settings of all machines. A change replaces them.","properties":{"files":{"description":"Files to write before any command runs.","items":{"description":"A file on each node.","properties":{"configMapKeyRef":{"description":"Content from a ConfigMap's `data` or `binaryData`.","nullable":true,"properties":{"key":{"description":"The key.","maxLength":253,"minLength":1,"type":"string"},"name":{"description":"Name of the object. It must have the label `guestcluster.dev/node-files=true`.","maxLength":253,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"}},"required":["key","name"],"type":"object"},"content":{"description":"Inline content.","nullable":true,"type":"string"},"path":{"description":"Absolute path.","maxLength":1024,"pattern":"^(/[^/]+)+$","type":"string"},"permissions":{"description":"Octal mode, quoted. Default: `\"0600\"` for content from a Secret, otherwise `\"0644\"`.","nullable":true,"pattern":"^[0-7]{3,4}$","type":"string"},"secretKeyRef":{"description":"Content from a Secret.","nullable":true,"properties":{"key":{"description":"The key.","maxLength":253,"minLength":1,"type":"string"},"name":{"description":"Name of the object. It must have the label `guestcluster.dev/node-files=true`.","maxLength":253,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"}},"required":["key","name"],"type":"object"}},"required":["path"],"type":"object","x-kubernetes-validations":[{"message":"a file needs exactly one of content, secretKeyRef and configMapKeyRef","rule":"(has(self.content) ? 1 : 0) + (has(self.secretKeyRef) ? 1 : 0) + (has(self.configMapKeyRef) ? 1 : 0) == 1"}]},"maxItems":64,"type":"array"},"kubelet":{"description":"Kubelet settings.","properties":{"evictionHard":{"additionalProperties":{"type":"string"},"description":"Hard eviction thresholds, such as `memory.available: 500Mi`. Other signals keep their defaults.","maxProperties":8,"type":"object"},"extraArgs":{"additionalProperties":{"type":"string"},"description":"Flags by name, without leading dashes.","maxProperties":64,"type":"object"},"kubeReserved":{"additionalProperties":{"type":"string"},"description":"Resources reserved for Kubernetes daemons. Overrides the computed reservation by key.","maxProperties":4,"type":"object"},"maxPods":{"description":"Maximum number of Pods on a Node. Each Node has a /24 for its Pods.","format":"int32","maximum":250.0,"minimum":10.0,"nullable":true,"type":"integer"},"systemReserved":{"additionalProperties":{"type":"string"},"description":"Resources reserved for the operating system.","maxProperties":4,"type":"object"}},"type":"object"},"ntpServers":{"description":"NTP servers. Default: those of the image.","items":{"maxLength":253,"pattern":"^[-A-Za-z0-9.:]+$","type":"string"},"maxItems":8,"type":"array"},"postKubeadmCommands":{"description":"Lines of one `sh -e` script that runs as root after kubeadm. A failure is logged to the serial\nconsole; the Node has joined by then and stays.","items":{"type":"string"},"maxItems":64,"type":"array"},"preKubeadmCommands":{"description":"Lines of one `sh -e` script that runs as root before kubeadm. A failure fails the bootstrap.","items":{"type":"string"},"maxItems":64,"type":"array"},"proxy":{"description":"HTTP proxy for containerd and for the commands.","nullable":true,"properties":{"httpProxy":{"description":"Proxy URL for HTTP requests.","maxLength":1000,"nullable":true,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"httpsProxy":{"description":"Proxy URL for HTTPS requests.","maxLength":1000,"nullable":true,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"noProxy":{"description":"Hosts, domains and CIDRs to reach directly. Loopback and the guest's own endpoint, CIDRs and\nDNS domain are always added.","items":{"maxLength":253,"pattern":"^[-A-Za-z0-9._:/*]+$","type":"string"},"maxItems":64,"type":"array"}},"type":"object"},"registryMirrors":{"description":"Mirrors that containerd tries before a registry.","items":{"description":"The mirrors of one registry.","properties":{"endpoints":{"description":"URLs of the mirrors, in order. A URL whose path contains `/v2/` is used as the API root.","items":{"maxLength":1000,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"maxItems":8,"minItems":1,"type":"array"},"registry":{"description":"Host and optional port of the registry, or `_default` for all registries.","maxLength":253,"pattern":"^(_default|[a-z0-9][-a-z0-9.]*(:[0-9]+)?)$","type":"string"}},"required":["endpoints","registry"],"type":"object"},"maxItems":32,"type":"array"},"sshAuthorizedKeys":{"description":"Public keys that may log in as the user `guestcluster`, who has sudo. Without keys the user is\nnot created.","items":{"maxLength":4096,"pattern":"^[^\\n]*(ssh|ecdsa)-\\S+ AAAA[^\\n]+\\n?$","type":"string"},"maxItems":32,"type":"array"},"trustedCAs":{"description":"PEM certificates to add to the operating system's trust store.","items":{"type":"string"},"maxItems":16,"type":"array"}},"type":"object"},"paused":{"default":false,"description":"Stop all writes of the operator for this cluster; the guest keeps running.","type":"boolean"},"profile":{"default":"Production","description":"What the guest is for: `Production`, with control-plane machines on hosts of their own; or\n`Lab`, with one control-plane machine, which may share its host with any other and whose\nloss the guest does not survive. A change replaces the control-plane machines.","enum":["Production","Lab"],"type":"string"},"repair":{"default":{"coLocation":"Move"},"description":"What the operator may mend by itself.","properties":{"coLocation":{"default":"Move","description":"Control-plane machines that share a host: `Move`, one after another restarts on another host,\nif one has room and etcd can spare the machine meanwhile; or `Report`, the condition\n`PlacementHealthy` tells and nothing is done.","enum":["Move","Report"],"type":"string"}},"type":"object"},"rolloutAfter":{"description":"Once this time (RFC 3339) has passed, machines created before it are replaced in a rollout.","format":"date-time","nullable":true,"type":"string"},"tenant":{"description":"Label value, quota and policy key of the owner. Default: the namespace.","maxLength":63,"minLength":1,"nullable":true,"type":"string","x-kubernetes-validations":[{"message":"tenant becomes a label value: use lower-case letters, digits and '-'","rule":"self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')"},{"message":"tenant cannot be changed: it is a label of every machine","rule":"self == oldSelf"}]},"topology":{"default":"Dedicated","description":"Where workloads run: `Dedicated`, on worker machines apart from the control plane; or\n`Converged`, on the control-plane machines, each of which keeps room for its API server and\netcd.","enum":["Dedicated","Converged"],"type":"string","x-kubernetes-validations":[{"message":"topology cannot be changed: a machine is what it first booted as; create a new cluster","rule":"self == oldSelf"}]},"version":{"description":"Kubernetes version of the guest, such as `v1.36.3`; v1.31 to v1.37 are accepted.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"version must be a supported Kubernetes release, written like v1.36.3; v1.31 to v1.37 are accepted","rule":"self.matches('^v1[.]3[1-7][.](0|[1-9][0-9]*)$')"}]},"workers":{"default":[],"description":"Worker pools.","items":{"description":"A pool of worker machines.","properties":{"devices":{"description":"Devices of its host that each machine holds. They are counted like CPUs and memory wherever\nroom is. A machine that holds any never moves while it runs: where its host is emptied, it is\nshut down and starts on another host that has such devices free. A change replaces the\nmachines.","items":{"description":"Devices of one name that each machine of a pool holds, and no other machine with it. A machine\nthat holds any never moves to another host while it runs.","properties":{"count":{"default":1,"description":"How many each machine holds.","format":"int32","type":"integer","x-kubernetes-validations":[{"message":"count must be a whole number from 1 to 16: each machine of the pool holds so many","rule":"self >= 1 && self <= 16"}]},"deviceName":{"description":"The resource as which hosts offer the device, such as `nvidia.com/GA102GL_A10`: a\n`resourceName` of `permittedHostDevices` in the KubeVirt object, and the `deviceName` of the\nVirtualMachine.","maxLength":308,"minLength":1,"type":"string","x-kubernetes-validations":[{"message":"deviceName must be a resourceName of permittedHostDevices in the KubeVirt object, written like nvidia.com/GA102GL_A10","rule":"self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$') && !self.contains('kubernetes.io/') && !self.startsWith('devices.kubevirt.io/') && !self.startsWith('requests.')"}]},"kind":{"default":"GPU","description":"`GPU`, one of the VirtualMachine's `gpus`, without a display; or `HostDevice`, one of its\n`hostDevices`, which may be any other PCI, mediated or USB device.","enum":["GPU","HostDevice"],"type":"string"}},"required":["deviceName"],"type":"object"},"maxItems":8,"type":"array","x-kubernetes-list-map-keys":["deviceName"],"x-kubernetes-list-type":"map","x-kubernetes-validations":[{"message":"each device stands once in a pool: write count for several of it","rule":"self.all(d, self.exists_one(o, o.deviceName == d.deviceName))"}]},"drainTimeoutSeconds":{"default":0,"description":"How long the drain of a machine may wait for Pods to go, in seconds; 0 waits as long as their\nPodDisruptionBudgets ask.","format":"int32","maximum":86400.0,"minimum":0.0,"type":"integer"},"labels":{"additionalProperties":{"maxLength":63,"type":"string"},"description":"Labels of its Nodes.","maxProperties":32,"type":"object","x-kubernetes-validations":[{"message":"a label's value has letters, digits, '-', '_' and '.', and begins and ends with a letter or digit: write team-a instead of \"team a\"","rule":"self.all(k, self[k].matches('^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$'))"}]},"machine":{"default":{"cpu":4,"isolateEmulatorThread":false,"memory":"8Gi","rootDisk":{"size":"20Gi"}},"description":"Size and disk of each machine.","properties":{"annotations":{"additionalProperties":{"maxLength":4096,"type":"string"},"description":"Extra annotations on the VM, the VMI and the launcher Pod.","maxProperties":32,"type":"object"},"cpu":{"default":4,"description":"Number of vCPUs, as `4` or `\"4\"`.","nullable":false,"pattern":"^[0-9]{1,3}$","x-kubernetes-int-or-string":true,"x-kubernetes-validations":[{"message":"cpu must be a whole number from 1 to 256","rule":"int(self) >= 1 && int(self) <= 256"}]},"cpuModel":{"description":"`host-passthrough`, `host-model` or a libvirt model such as `EPYC-Rome`. Default: KubeVirt's.","maxLength":63,"nullable":true,"pattern":"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$","type":"string"},"cpuOvercommit":{"description":"vCPUs per requested host CPU: with 4, a machine of 8 vCPUs requests 2 CPUs. Workers only; needs\n`dedicatedCPU: false`.","format":"double","maximum":32.0,"minimum":1.0,"nullable":true,"type":"number"},"dataDisks":{"description":"Extra blank disks, attached unformatted. They are deleted when their machine is replaced.","items":{"description":"An extra blank disk.","properties":{"accessMode":{"description":"Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty.","enum":["ReadWriteOnce","ReadWriteMany"],"nullable":true,"type":"string"},"name":{"description":"Name and serial of the disk. The guest finds it at `/dev/disk/by-id/virtio-<name>`.","maxLength":20,"pattern":"^[a-z]([-a-z0-9]*[a-z0-9])?$","type":"string"},"size":{"default":"20Gi","description":"Size, such as `20Gi`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"size must be a quantity of at least 1Gi, written like 20Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0"}]},"storageClassName":{"description":"StorageClass; default: the cluster's default class.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"volumeMode":{"description":"Volume mode of the PVC. Default: what CDI's StorageProfile of the class says.","enum":["Filesystem","Block"],"nullable":true,"type":"string"}},"required":["name"],"type":"object"},"maxItems":8,"type":"array","x-kubernetes-list-map-keys":["name"],"x-kubernetes-list-type":"map","x-kubernetes-validations":[{"message":"the disk name etcd is reserved for etcdDisk: choose another name","rule":"self.all(d, d.name != 'etcd')"}]},"dedicatedCPU":{"description":"Pin each vCPU to a host CPU (the default). Set to false on hosts without the static CPU manager;\nthe launcher Pod stays Guaranteed unless `cpuOvercommit` is set.","type":"boolean"},"etcdDisk":{"description":"A disk of its own for etcd; default: on the root disk.","nullable":true,"properties":{"accessMode":{"description":"Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty.","enum":["ReadWriteOnce","ReadWriteMany"],"nullable":true,"type":"string"},"size":{"default":"20Gi","description":"Size, such as `20Gi`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"size must be a quantity of at least 1Gi, written like 20Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0"}]},"storageClassName":{"description":"StorageClass; default: the cluster's default class.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"volumeMode":{"description":"Volume mode of the PVC. Default: what CDI's StorageProfile of the class says.","enum":["Filesystem","Block"],"nullable":true,"type":"string"}},"type":"object"},"firmware":{"description":"`BIOS` (the default), or `EFI` without Secure Boot.","enum":["BIOS","EFI"],"type":"string"},"hugepages":{"description":"Back the memory with huge pages of this size: `2Mi` or `1Gi`.","maxLength":3,"nullable":true,"type":"string","x-kubernetes-validations":[{"message":"hugepages must be 2Mi or 1Gi","rule":"self in ['2Mi', '1Gi']"}]},"isolateEmulatorThread":{"default":false,"description":"One more pinned CPU for the hypervisor's own thread.","type":"boolean"},"labels":{"additionalProperties":{"type":"string"},"description":"Extra labels on the VM, the VMI and the launcher Pod.","maxProperties":32,"type":"object"},"memory":{"default":"8Gi","description":"Memory, such as `8Gi`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"memory must be a quantity from 1Gi to 4Ti, written like 8Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0 && quantity(self).compareTo(quantity('4Ti')) <= 0"}]},"networkMultiqueue":{"description":"Give the network interface one queue per vCPU.","type":"boolean"},"numa":{"description":"How a machine sees its host's memory nodes.","enum":["Passthrough"],"nullable":true,"type":"string"},"priorityClassName":{"description":"PriorityClass of the machine's launcher Pod.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"rootDisk":{"default":{"size":"20Gi"},"description":"The disk that the image is cloned to.","properties":{"accessMode":{"description":"Who may have the disk attached at the same time: one host, or several (`ReadWriteMany`), which the\nStorageClass must offer. Live migration needs `ReadWriteMany` on every disk of a machine, and\n`network.machine.binding: Masquerade`. Default: what CDI's StorageProfile of the class says, or\n`ReadWriteOnce` if the profile is empty.","enum":["ReadWriteOnce","ReadWriteMany"],"nullable":true,"type":"string"},"size":{"default":"20Gi","description":"Size, such as `20Gi`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"size must be a quantity of at least 1Gi, written like 20Gi","rule":"isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0"}]},"storageClassName":{"description":"StorageClass; default: the cluster's default class.","maxLength":253,"minLength":1,"nullable":true,"type":"string"},"volumeMode":{"description":"Volume mode of the PVC. Default: what CDI's StorageProfile of the class says.","enum":["Filesystem","Block"],"nullable":true,"type":"string"}},"type":"object"}},"type":"object","x-kubernetes-validations":[{"message":"numa needs hugepages as well: set hugepages to 2Mi or 1Gi","rule":"!has(self.numa) || has(self.hugepages)"},{"message":"numa and isolateEmulatorThread need dedicated CPUs: remove them, or remove dedicatedCPU: false","rule":"!has(self.dedicatedCPU) || self.dedicatedCPU || !(has(self.numa) || self.isolateEmulatorThread)"},{"message":"dedicated CPUs cannot be overcommitted: set dedicatedCPU: false, or remove cpuOvercommit","rule":"!has(self.cpuOvercommit) || (has(self.dedicatedCPU) && !self.dedicatedCPU)"},{"message":"workers have no etcd: remove etcdDisk","rule":"!has(self.etcdDisk)"}]},"maxPerHost":{"description":"How many machines of the tenant, of whatever guest and role, one host may carry; the lowest\nnumber that a pool of the tenant names holds for all. The scheduler knows no such limit: what\nis above it is told of, and foresight counts no host beyond it.","format":"int32","maximum":500.0,"minimum":1.0,"nullable":true,"type":"integer"},"name":{"description":"Name of the pool, part of its machines' names.","maxLength":20,"minLength":1,"type":"string","x-kubernetes-validations":[{"message":"a pool's name becomes part of host names: use at most 20 lower-case letters, digits and '-', starting with a letter; 'cp' is the control plane","rule":"self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && self != 'cp'"}]},"node":{"description":"Node settings for this pool, merged over `spec.node`.","properties":{"files":{"description":"Files to write before any command runs.","items":{"description":"A file on each node.","properties":{"configMapKeyRef":{"description":"Content from a ConfigMap's `data` or `binaryData`.","nullable":true,"properties":{"key":{"description":"The key.","maxLength":253,"minLength":1,"type":"string"},"name":{"description":"Name of the object. It must have the label `guestcluster.dev/node-files=true`.","maxLength":253,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"}},"required":["key","name"],"type":"object"},"content":{"description":"Inline content.","nullable":true,"type":"string"},"path":{"description":"Absolute path.","maxLength":1024,"pattern":"^(/[^/]+)+$","type":"string"},"permissions":{"description":"Octal mode, quoted. Default: `\"0600\"` for content from a Secret, otherwise `\"0644\"`.","nullable":true,"pattern":"^[0-7]{3,4}$","type":"string"},"secretKeyRef":{"description":"Content from a Secret.","nullable":true,"properties":{"key":{"description":"The key.","maxLength":253,"minLength":1,"type":"string"},"name":{"description":"Name of the object. It must have the label `guestcluster.dev/node-files=true`.","maxLength":253,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$","type":"string"}},"required":["key","name"],"type":"object"}},"required":["path"],"type":"object","x-kubernetes-validations":[{"message":"a file needs exactly one of content, secretKeyRef and configMapKeyRef","rule":"(has(self.content) ? 1 : 0) + (has(self.secretKeyRef) ? 1 : 0) + (has(self.configMapKeyRef) ? 1 : 0) == 1"}]},"maxItems":64,"type":"array"},"kubelet":{"description":"Kubelet settings.","properties":{"evictionHard":{"additionalProperties":{"type":"string"},"description":"Hard eviction thresholds, such as `memory.available: 500Mi`. Other signals keep their defaults.","maxProperties":8,"type":"object"},"extraArgs":{"additionalProperties":{"type":"string"},"description":"Flags by name, without leading dashes.","maxProperties":64,"type":"object"},"kubeReserved":{"additionalProperties":{"type":"string"},"description":"Resources reserved for Kubernetes daemons. Overrides the computed reservation by key.","maxProperties":4,"type":"object"},"maxPods":{"description":"Maximum number of Pods on a Node. Each Node has a /24 for its Pods.","format":"int32","maximum":250.0,"minimum":10.0,"nullable":true,"type":"integer"},"systemReserved":{"additionalProperties":{"type":"string"},"description":"Resources reserved for the operating system.","maxProperties":4,"type":"object"}},"type":"object"},"ntpServers":{"description":"NTP servers. Default: those of the image.","items":{"maxLength":253,"pattern":"^[-A-Za-z0-9.:]+$","type":"string"},"maxItems":8,"type":"array"},"postKubeadmCommands":{"description":"Lines of one `sh -e` script that runs as root after kubeadm. A failure is logged to the serial\nconsole; the Node has joined by then and stays.","items":{"type":"string"},"maxItems":64,"type":"array"},"preKubeadmCommands":{"description":"Lines of one `sh -e` script that runs as root before kubeadm. A failure fails the bootstrap.","items":{"type":"string"},"maxItems":64,"type":"array"},"proxy":{"description":"HTTP proxy for containerd and for the commands.","nullable":true,"properties":{"httpProxy":{"description":"Proxy URL for HTTP requests.","maxLength":1000,"nullable":true,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"httpsProxy":{"description":"Proxy URL for HTTPS requests.","maxLength":1000,"nullable":true,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"noProxy":{"description":"Hosts, domains and CIDRs to reach directly. Loopback and the guest's own endpoint, CIDRs and\nDNS domain are always added.","items":{"maxLength":253,"pattern":"^[-A-Za-z0-9._:/*]+$","type":"string"},"maxItems":64,"type":"array"}},"type":"object"},"registryMirrors":{"description":"Mirrors that containerd tries before a registry.","items":{"description":"The mirrors of one registry.","properties":{"endpoints":{"description":"URLs of the mirrors, in order. A URL whose path contains `/v2/` is used as the API root.","items":{"maxLength":1000,"pattern":"^https?://[-A-Za-z0-9._~:/@%+=!*,]+$","type":"string"},"maxItems":8,"minItems":1,"type":"array"},"registry":{"description":"Host and optional port of the registry, or `_default` for all registries.","maxLength":253,"pattern":"^(_default|[a-z0-9][-a-z0-9.]*(:[0-9]+)?)$","type":"string"}},"required":["endpoints","registry"],"type":"object"},"maxItems":32,"type":"array"},"sshAuthorizedKeys":{"description":"Public keys that may log in as the user `guestcluster`, who has sudo. Without keys the user is\nnot created.","items":{"maxLength":4096,"pattern":"^[^\\n]*(ssh|ecdsa)-\\S+ AAAA[^\\n]+\\n?$","type":"string"},"maxItems":32,"type":"array"},"trustedCAs":{"description":"PEM certificates to add to the operating system's trust store.","items":{"type":"string"},"maxItems":16,"type":"array"}},"type":"object"},"placement":{"default":{},"description":"Which hosts may carry them.","properties":{"nodeSelector":{"additionalProperties":{"type":"string"},"description":"Labels that a host must have.","type":"object"},"tolerations":{"description":"Taints of hosts that are tolerated.","items":{"description":"A tolerated taint, as in a Pod.","properties":{"effect":{"description":"Effect; empty means all effects.","nullable":true,"type":"string"},"key":{"description":"Key of the taint; empty with operator `Exists` tolerates all.","nullable":true,"type":"string"},"operator":{"description":"`Exists` or `Equal` (default).","nullable":true,"type":"string"},"value":{"description":"Value that must be equal.","nullable":true,"type":"string"}},"type":"object"},"type":"array"}},"type":"object"},"replicas":{"description":"Number of machines.","format":"int32","maximum":500.0,"minimum":0.0,"type":"integer"},"rollout":{"default":{"maxSurge":1,"maxUnavailable":0},"description":"How far the pool may stray from its size while its machines are replaced.","properties":{"maxSurge":{"default":1,"description":"Machines that may exist beyond `replicas`: a number, or a percentage such as `25%` (rounded up).","maximum":500.0,"minimum":0.0,"nullable":false,"pattern":"^(100|[1-9]?[0-9])%$","x-kubernetes-int-or-string":true},"maxUnavailable":{"default":0,"description":"Machines that may be missing from `replicas`: a number, or a percentage (rounded down).","maximum":500.0,"minimum":0.0,"nullable":false,"pattern":"^(100|[1-9]?[0-9])%$","x-kubernetes-int-or-string":true}},"type":"object","x-kubernetes-validations":[{"message":"a rollout that may neither add a machine nor miss one replaces none: write maxSurge: 1, or maxUnavailable: 1 where no host has room for one more","rule":"!((self.maxSurge == 0 || self.maxSurge == '0%') && (self.maxUnavailable == 0 || self.maxUnavailable == '0%'))"}]},"taints":{"description":"Taints of its Nodes.","items":{"description":"A taint of a guest Node.","properties":{"effect":{"description":"`NoSchedule`, `PreferNoSchedule` or `NoExecute`.","maxLength":20,"type":"string","x-kubernetes-validations":[{"message":"effect must be NoSchedule, PreferNoSchedule or NoExecute","rule":"self in ['NoSchedule', 'PreferNoSchedule', 'NoExecute']"}]},"key":{"description":"Key.","maxLength":316,"minLength":1,"type":"string"},"value":{"description":"Value.","maxLength":63,"nullable":true,"type":"string"}},"required":["effect","key"],"type":"object"},"maxItems":16,"type":"array"}},"required":["name","replicas"],"type":"object"},"maxItems":50,"type":"array","x-kubernetes-list-map-keys":["name"],"x-kubernetes-list-type":"map"}},"required":["image","version"],"type":"object","x-kubernetes-validations":[{"message":"each worker pool needs a name of its own","rule":"self.workers.all(w, self.workers.exists_one(o, o.name == w.name))"},{"message":"topology Converged has no worker pools, since every control-plane machine is a worker too: remove workers, or write topology: Dedicated","rule":"self.topology != 'Converged' || self.workers.size() == 0"},{"message":"profile Lab has one control-plane machine: write controlPlane.replicas: 1, or profile: Production","rule":"self.profile != 'Lab' || !has(self.controlPlane.replicas) || self.controlPlane.replicas == 1"}]},"status":{"description":"What the operator last saw and did.","nullable":true,"properties":{"capacity":{"description":"Whether the guest survives the loss of a host, and of a zone.","properties":{"survivesHostLoss":{"description":"Whichever host dies, every machine of the guest finds another one; absent if not known.","nullable":true,"type":"boolean"},"survivesZoneLoss":{"description":"Whichever zone is lost, every machine of the guest finds a host in another one; absent if not\nknown, or not asked by `spec.capacityScope`.","nullable":true,"type":"boolean"},"worstHost":{"description":"The host whose loss would leave most of its machines without a host.","nullable":true,"type":"string"},"worstZone":{"description":"The zone whose loss would leave most of its machines without a host.","nullable":true,"type":"string"}},"type":"object"},"conditions":{"default":[],"description":"Conditions, one per type.","items":{"description":"Condition contains details for one aspect of the current state of this API Resource.","properties":{"lastTransitionTime":{"description":"lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.","format":"date-time","type":"string"},"message":{"description":"message is a human readable message indicating details about the transition. This may be an empty string.","type":"string"},"observedGeneration":{"description":"observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.","format":"int64","type":"integer"},"reason":{"description":"reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.","type":"string"},"status":{"description":"status of the condition, one of True, False, Unknown.","type":"string"},"type":{"description":"type of condition in CamelCase or in foo.example.com/CamelCase.","type":"string"}},"required":["lastTransitionTime","message","reason","status","type"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["type"],"x-kubernetes-list-type":"map"},"controlPlane":{"default":{"lastOrdinal":0,"machines":[],"ready":0,"replicas":0},"description":"The control plane.","properties":{"certificatesExpire":{"description":"When the first of its machines' certificates ends.","format":"date-time","nullable":true,"type":"string"},"disksSharingStorage":{"description":"How many of etcd's disks are lost together with one storage host or zone, as the condition\n`StorageSpread` says; absent if not known.","format":"int32","nullable":true,"type":"integer"},"lastOrdinal":{"default":0,"description":"Highest ordinal ever given; written before a machine's first object.","format":"uint32","minimum":0.0,"type":"integer"},"lastRepair":{"description":"When the last of them was given up.","format":"date-time","nullable":true,"type":"string"},"machines":{"default":[],"description":"The machines.","items":{"description":"State of one machine.","properties":{"bootInstance":{"description":"UID of the instance in which it first booted. A machine that runs as another instance before\nit joined was restarted in the middle of its first boot.","nullable":true,"type":"string"},"etcdMember":{"description":"Its etcd member, in hexadecimal as etcdctl prints it.","nullable":true,"type":"string"},"host":{"description":"Host that it runs on.","nullable":true,"type":"string"},"leaving":{"description":"Why it is being taken away, from the decision until it is gone: Lost, Unhealthy, Outdated,\nDisplaced or Surplus.","nullable":true,"type":"string"},"name":{"description":"Name of the machine, its VM and its Node.","type":"string"},"phase":{"description":"Where it is in its life: Wanted (its name is reserved), Creating, Booting, Joined, Ready,\nUnhealthy, Stopped, Failed or Leaving.","type":"string"},"unhealthySince":{"description":"Since when it has been Unhealthy.","format":"date-time","nullable":true,"type":"string"},"version":{"description":"Kubernetes version of its kubelet.","nullable":true,"type":"string"}},"required":["name","phase"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["name"],"x-kubernetes-list-type":"map"},"ready":{"default":0,"description":"Machines whose API server answers and whose Node is Ready.","format":"int32","type":"integer"},"repairs":{"description":"Machines that were replaced because they failed, since the last hour without one.","format":"uint32","minimum":0.0,"type":"integer"},"replicas":{"default":0,"description":"Machines that exist.","format":"int32","type":"integer"},"summary":{"description":"`ready/wanted`.","nullable":true,"type":"string"}},"type":"object"},"endpoint":{"description":"`host:port` of the guest's API.","nullable":true,"type":"string"},"initialised":{"default":false,"description":"Set once the first control-plane machine has answered; never unset.","type":"boolean"},"observedGeneration":{"description":"Generation of the specification that this status speaks of.","format":"int64","nullable":true,"type":"integer"},"version":{"description":"Lowest Kubernetes version that a control-plane machine runs.","nullable":true,"type":"string"},"workers":{"default":[],"description":"The worker pools.","items":{"description":"State of a worker pool.","properties":{"lastOrdinal":{"default":0,"description":"Highest ordinal ever given; written before a machine's first object.","format":"uint32","minimum":0.0,"type":"integer"},"lastRepair":{"description":"When the last of them was given up.","format":"date-time","nullable":true,"type":"string"},"machines":{"default":[],"description":"The machines.","items":{"description":"State of one machine.","properties":{"bootInstance":{"description":"UID of the instance in which it first booted. A machine that runs as another instance before\nit joined was restarted in the middle of its first boot.","nullable":true,"type":"string"},"etcdMember":{"description":"Its etcd member, in hexadecimal as etcdctl prints it.","nullable":true,"type":"string"},"host":{"description":"Host that it runs on.","nullable":true,"type":"string"},"leaving":{"description":"Why it is being taken away, from the decision until it is gone: Lost, Unhealthy, Outdated,\nDisplaced or Surplus.","nullable":true,"type":"string"},"name":{"description":"Name of the machine, its VM and its Node.","type":"string"},"phase":{"description":"Where it is in its life: Wanted (its name is reserved), Creating, Booting, Joined, Ready,\nUnhealthy, Stopped, Failed or Leaving.","type":"string"},"unhealthySince":{"description":"Since when it has been Unhealthy.","format":"date-time","nullable":true,"type":"string"},"version":{"description":"Kubernetes version of its kubelet.","nullable":true,"type":"string"}},"required":["name","phase"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["name"],"x-kubernetes-list-type":"map"},"name":{"description":"Name of the pool.","type":"string"},"ready":{"default":0,"description":"Machines whose Node is Ready.","format":"int32","type":"integer"},"repairs":{"description":"Machines that were replaced because they failed, since the last hour without one.","format":"uint32","minimum":0.0,"type":"integer"},"replicas":{"default":0,"description":"Machines that exist.","format":"int32","type":"integer"}},"required":["name"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["name"],"x-kubernetes-list-type":"map"},"workersSummary":{"description":"`ready/wanted` over all pools.","nullable":true,"type":"string"}},"type":"object"}},"required":["spec"],"title":"GuestCluster","type":"object","x-kubernetes-validations":[{"message":"the name becomes part of host names: use at most 30 lower-case letters, digits and '-', without dots, starting with a letter","rule":"self.metadata.name.size() <= 30 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"}]}},"served":true,"storage":true,"subresources":{"status":{}}}]}}
---
{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"annotations":{},"labels":{"cluster.x-k8s.io/provider":"infrastructure-guestcluster"},"name":"hostmaintenances.guestcluster.dev"},"spec":{"group":"guestcluster.dev","names":{"categories":["guestcluster"],"kind":"HostMaintenance","plural":"hostmaintenances","shortNames":["hm"],"singular":"hostmaintenance"},"scope":"Cluster","versions":[{"additionalPrinterColumns":[{"jsonPath":".spec.nodeName","name":"Host","type":"string"},{"jsonPath":".status.phase","name":"Phase","type":"string"},{"jsonPath":".status.summary","name":"Progress","type":"string"},{"jsonPath":".status.conditions[?(@.type==\"Ready\")].reason","name":"Reason","type":"string"},{"jsonPath":".status.foreign","name":"Foreign","priority":1,"type":"integer"},{"jsonPath":".metadata.creationTimestamp","name":"Age","type":"date"}],"name":"v1alpha1","schema":{"openAPIV3Schema":{"description":"Empties one host of guests and keeps it empty until the object is deleted.","properties":{"spec":{"description":"Empties one host of guests and keeps it empty until the object is deleted.","properties":{"capacityPolicy":{"default":"Enforce","description":"Whether the host may be emptied when some machine would find no other one: `Enforce`, no;\n`Warn`, control-plane machines that etcd can spare wait for a host, all others stay;\n`Ignore`, every machine goes, and waits if need be until a host takes it.","enum":["Enforce","Warn","Ignore"],"type":"string"},"deadline":{"description":"When the host should be empty. Afterwards the condition `Overdue` is True; nothing is forced.","format":"date-time","nullable":true,"type":"string"},"nodeName":{"description":"Name of the Node that is to be emptied.","maxLength":253,"minLength":1,"type":"string","x-kubernetes-validations":[{"message":"nodeName cannot be changed: delete this object, which ends the maintenance, and create another one for the other host","rule":"self == oldSelf"}]},"paused":{"default":false,"description":"Begin nothing further. A machine that has not left the host comes back into service; the host\nstays cordoned.","type":"boolean"},"reason":{"description":"Why, for people.","maxLength":1024,"nullable":true,"type":"string"}},"required":["nodeName"],"type":"object"},"status":{"description":"What the operator last saw and did.","nullable":true,"properties":{"conditions":{"default":[],"description":"Conditions `Ready`, `Reconciling`, `Stalled` and `Overdue`.","items":{"description":"Condition contains details for one aspect of the current state of this API Resource.","properties":{"lastTransitionTime":{"description":"lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.","format":"date-time","type":"string"},"message":{"description":"message is a human readable message indicating details about the transition. This may be an empty string.","type":"string"},"observedGeneration":{"description":"observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.","format":"int64","type":"integer"},"reason":{"description":"reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.","type":"string"},"status":{"description":"status of the condition, one of True, False, Unknown.","type":"string"},"type":{"description":"type of condition in CamelCase or in foo.example.com/CamelCase.","type":"string"}},"required":["lastTransitionTime","message","reason","status","type"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["type"],"x-kubernetes-list-type":"map"},"foreign":{"default":0,"description":"Virtual machines on the host that belong to no guest cluster: they are not touched.","format":"int32","type":"integer"},"machines":{"default":[],"description":"Machines of guests that were on the host since the maintenance began.","items":{"description":"One machine of the host.","properties":{"guest":{"description":"Name of its GuestCluster.","type":"string"},"message":{"description":"What it waits for.","nullable":true,"type":"string"},"name":{"description":"Name.","type":"string"},"namespace":{"description":"Namespace of its guest.","type":"string"},"role":{"description":"`control-plane` or `worker`.","type":"string"},"state":{"description":"Where it is on its way: Waiting (for its turn), Leaving, Stuck (it stays: the message says what\nwould help), Starting (off the host, not running yet), NoHost (off the host, and no other takes\nit now), Moved or Gone (it exists no more).","enum":["Waiting","Leaving","Stuck","Starting","NoHost","Moved","Gone"],"type":"string"},"to":{"description":"The host that it runs on now.","nullable":true,"type":"string"}},"required":["guest","name","namespace","role","state"],"type":"object"},"type":"array","x-kubernetes-list-map-keys":["namespace","name"],"x-kubernetes-list-type":"map"},"observedGeneration":{"description":"Generation of the specification that this status speaks of.","format":"int64","nullable":true,"type":"integer"},"phase":{"description":"How far a maintenance is.","enum":["Pending","Blocked","Draining","Paused","Done"],"nullable":true,"type":"string"},"summary":{"description":"Such as `3/7 moved`.","nullable":true,"type":"string"}},"type":"object"}},"required":["spec"],"title":"HostMaintenance","type":"object"}},"served":true,"storage":true,"subresources":{"status":{}}}]}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-tenant
rules:
- apiGroups:
  - guestcluster.dev
  resources:
  - guestclusters
  verbs:
  - get
  - list
  - watch
  - create
  - update
  - patch
  - delete
- apiGroups:
  - guestcluster.dev
  resources:
  - guestclusters/status
  verbs:
  - get
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-system-operator
rules:
- apiGroups:
  - guestcluster.dev
  resources:
  - guestclusters
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - guestcluster.dev
  resources:
  - guestclusters/status
  verbs:
  - patch
- apiGroups:
  - guestcluster.dev
  resources:
  - guestclusters/finalizers
  verbs:
  - update
- apiGroups:
  - guestcluster.dev
  resources:
  - hostmaintenances
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - guestcluster.dev
  resources:
  - hostmaintenances/status
  verbs:
  - patch
- apiGroups:
  - kubevirt.io
  resources:
  - virtualmachines
  verbs:
  - get
  - list
  - watch
  - create
  - delete
- apiGroups:
  - kubevirt.io
  resources:
  - virtualmachineinstances
  verbs:
  - get
  - list
  - watch
  - delete
- apiGroups:
  - kubevirt.io
  resources:
  - virtualmachineinstancemigrations
  verbs:
  - get
  - list
  - watch
  - create
  - delete
- apiGroups:
  - migrations.kubevirt.io
  resources:
  - migrationpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - kubevirt.io
  resources:
  - kubevirts
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - cdi.kubevirt.io
  resources:
  - datavolumes
  verbs:
  - get
  - list
  - watch
  - create
  - delete
- apiGroups:
  - cdi.kubevirt.io
  resources:
  - datavolumes/source
  verbs:
  - create
- apiGroups:
  - cdi.kubevirt.io
  resources:
  - cdis
  - storageprofiles
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - ""
  resources:
  - configmaps
  verbs:
  - get
- apiGroups:
  - ""
  resources:
  - persistentvolumeclaims
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - ""
  resources:
  - persistentvolumes
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - rbac.authorization.k8s.io
  resources:
  - roles
  verbs:
  - get
  - create
- apiGroups:
  - ""
  resources:
  - services
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - discovery.k8s.io
  resources:
  - endpointslices
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - discovery.k8s.io
  resources:
  - endpointslices/restricted
  verbs:
  - create
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - ""
  resources:
  - pods/log
  verbs:
  - get
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - ""
  resources:
  - namespaces
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - storage.k8s.io
  resources:
  - storageclasses
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - networking.k8s.io
  resources:
  - servicecidrs
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-system-operator-capk-provider
rules:
- apiGroups:
  - cluster.x-k8s.io
  resources:
  - clusters
  - machines
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - infrastructure.cluster.x-k8s.io
  resources:
  - kubevirtclusters
  - kubevirtmachines
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - infrastructure.cluster.x-k8s.io
  resources:
  - kubevirtmachinetemplates
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - infrastructure.cluster.x-k8s.io
  resources:
  - kubevirtclusters/status
  - kubevirtmachines/status
  - kubevirtmachinetemplates/status
  verbs:
  - patch
- apiGroups:
  - ""
  resources:
  - configmaps
  - serviceaccounts
  verbs:
  - list
  - delete
- apiGroups:
  - apps
  resources:
  - deployments
  verbs:
  - list
  - delete
- apiGroups:
  - rbac.authorization.k8s.io
  resources:
  - roles
  - rolebindings
  verbs:
  - list
  - delete
- apiGroups:
  - apiextensions.k8s.io
  resources:
  - customresourcedefinitions
  verbs:
  - get
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - list
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-system-operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: guestcluster-system-operator
subjects:
- kind: ServiceAccount
  name: guestcluster-operator
  namespace: guestcluster-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-system-operator-capk-provider
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: guestcluster-system-operator-capk-provider
subjects:
- kind: ServiceAccount
  name: guestcluster-operator
  namespace: guestcluster-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-leader
  namespace: guestcluster-system
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - get
  - create
  - update
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-leader
  namespace: guestcluster-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: guestcluster-operator-leader
subjects:
- kind: ServiceAccount
  name: guestcluster-operator
  namespace: guestcluster-system
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-metrics
  namespace: guestcluster-system
spec:
  clusterIP: None
  ports:
  - name: http
    port: 8081
    protocol: TCP
    targetPort: http
  selector:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator
  namespace: guestcluster-system
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/instance: guestcluster-operator
      app.kubernetes.io/name: guestcluster-operator
  strategy:
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 1
    type: RollingUpdate
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: manager
      labels:
        app.kubernetes.io/instance: guestcluster-operator
        app.kubernetes.io/name: guestcluster-operator
        app.kubernetes.io/version: "0.1.0"
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/instance: guestcluster-operator
                app.kubernetes.io/name: guestcluster-operator
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: true
      containers:
      - args:
        - --log-level=info
        - --unhealthy-after=5m
        - --capk-provider
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        image: registry.local/guestcluster/operator:0.1.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
        name: manager
        ports:
        - containerPort: 8081
          name: http
          protocol: TCP
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 100m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: guestcluster-operator
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: guestcluster-operator
            app.kubernetes.io/name: guestcluster-operator
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-deletion
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - guestcluster.dev
      apiVersions:
      - "*"
      operations:
      - DELETE
      resources:
      - guestclusters
  validations:
  - expression: "!(oldObject.?spec.?deletion.?protected.orValue(false))"
    messageExpression: "\"GuestCluster \" + oldObject.metadata.name + \" is protected from deletion; to lift that: kubectl -n \" + oldObject.metadata.namespace + \" patch guestcluster \" + oldObject.metadata.name + \" --type=merge -p '{\\\"spec\\\":{\\\"deletion\\\":{\\\"protected\\\":false}}}'\""
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-namespace-deletion
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - DELETE
      resources:
      - namespaces
  paramKind:
    apiVersion: guestcluster.dev/v1alpha1
    kind: GuestCluster
  validations:
  - expression: "!(params.?spec.?deletion.?protected.orValue(false))"
    messageExpression: "\"GuestCluster \" + params.metadata.name + \" in this namespace is protected from deletion; to lift that: kubectl -n \" + params.metadata.namespace + \" patch guestcluster \" + params.metadata.name + \" --type=merge -p '{\\\"spec\\\":{\\\"deletion\\\":{\\\"protected\\\":false}}}'\""
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-guests
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: "!has(object.metadata.deletionTimestamp)"
    name: stays
  - expression: request.operation == 'CREATE' || object.spec.template != oldObject.spec.template || ['tenant', 'cluster', 'role', 'profile', 'stable-address'].exists(key, object.metadata.?labels[?'guestcluster.dev/' + key] != oldObject.metadata.?labels[?'guestcluster.dev/' + key])
    name: changes
  - expression: request.operation == 'CREATE' || (object.metadata.?labels[?'guestcluster.dev/adopted'].orValue('') != 'true' && oldObject.metadata.?labels[?'guestcluster.dev/adopted'].orValue('') != 'true') || object.spec.template.?metadata.?labels != oldObject.spec.template.?metadata.?labels || object.spec.template.spec.?affinity != oldObject.spec.template.spec.?affinity || object.spec.template.spec.domain.?cpu != oldObject.spec.template.spec.domain.?cpu || object.spec.template.spec.domain.?memory != oldObject.spec.template.spec.domain.?memory || object.spec.template.spec.domain.?resources != oldObject.spec.template.spec.domain.?resources || object.spec.template.spec.domain.?devices.?interfaces != oldObject.spec.template.spec.domain.?devices.?interfaces
    name: is-not-adopted
  matchConstraints:
    namespaceSelector:
      matchLabels:
        guestcluster.dev/guests: "true"
    resourceRules:
    - apiGroups:
      - kubevirt.io
      apiVersions:
      - v1
      operations:
      - CREATE
      - UPDATE
      resources:
      - virtualmachines
  validations:
  - expression: size(variables.unlabelled) == 0
    messageExpression: "variables.name + \" belongs to no guest: write \" + variables.unlabelled.join(\", \") + \" in metadata.labels and with the same values in spec.template.metadata.labels\""
  - expression: variables.labels[?'guestcluster.dev/role'].orValue('worker') in ['control-plane', 'worker']
    messageExpression: "variables.name + \" has an unknown role: write guestcluster.dev/role: control-plane, or worker\""
  - expression: "!variables.controlPlane || variables.podLabels[?'guestcluster.dev/profile'].orValue('') == 'lab' || object.spec.template.spec.?affinity.?podAntiAffinity.?requiredDuringSchedulingIgnoredDuringExecution.orValue([]).exists(term, term.topologyKey == 'kubernetes.io/hostname' && !has(term.namespaceSelector) && size(term.?namespaces.orValue([])) == 0 && size(term.?matchLabelKeys.orValue([])) == 0 && size(term.?mismatchLabelKeys.orValue([])) == 0 && size(term.?labelSelector.?matchExpressions.orValue([])) == 0 && ['guestcluster.dev/cluster', 'guestcluster.dev/role'].all(key, key in term.?labelSelector.?matchLabels.orValue({})) && term.?labelSelector.?matchLabels.orValue({}).all(key, key == 'kubevirt.io' ? term.labelSelector.matchLabels[key] == 'virt-launcher' : (key in variables.shared && term.labelSelector.matchLabels[key] == variables.podLabels[?key].orValue(''))))"
    messageExpression: "variables.name + \" may share a host with another control-plane machine of its cluster: write a required podAntiAffinity with topologyKey kubernetes.io/hostname and the matchLabels guestcluster.dev/cluster and guestcluster.dev/role of its own; or label it guestcluster.dev/profile: lab\""
  - expression: "!variables.controlPlane || object.spec.template.spec.domain.?cpu.?dedicatedCpuPlacement.orValue(false) || variables.podLabels[?'guestcluster.dev/cpu'].orValue('') == 'shared'"
    messageExpression: "variables.name + \" is a control plane without CPUs of its own: write domain.cpu.dedicatedCpuPlacement: true, or label it guestcluster.dev/cpu: shared\""
  - expression: "!variables.controlPlane || ['cpu', 'memory'].all(key, key in variables.requests && key in variables.limits && quantity(string(variables.requests[key])).compareTo(quantity(string(variables.limits[key]))) == 0)"
    messageExpression: "variables.name + \" is a control plane without Guaranteed resources: write the same cpu and memory in domain.resources.requests and in domain.resources.limits\""
  - expression: "!variables.controlPlane || !has(object.spec.template.spec.domain.memory) || !has(object.spec.template.spec.domain.memory.guest) || !('memory' in variables.requests) || quantity(string(variables.requests['memory'])).compareTo( quantity(string(object.spec.template.spec.domain.memory.guest))) >= 0"
    messageExpression: "variables.name + \" is a control plane that asks for less memory than its guest has: write at least domain.memory.guest in domain.resources.requests.memory and in domain.resources.limits.memory\""
  - expression: "!variables.controlPlane || !object.spec.template.spec.?volumes.orValue([]).exists(volume, has(volume.containerDisk) || has(volume.ephemeral))"
    messageExpression: "variables.name + \" is a control plane on a disk that forgets: write a dataVolume or persistentVolumeClaim in place of containerDisk and ephemeral\""
  - expression: "!variables.controlPlane || variables.podLabels[?'guestcluster.dev/stable-address'].orValue( variables.labels[?'guestcluster.dev/stable-address'].orValue('')) == 'service' || !object.spec.template.spec.domain.?devices.?interfaces.orValue([]).exists(interface, has(interface.masquerade))"
    messageExpression: "variables.name + \" is a control plane whose address inside the guest no other machine reaches: write bridge in place of masquerade, or label it guestcluster.dev/stable-address: service if its address inside is that of its Service\""
  variables:
  - expression: object.metadata.?labels.orValue({})
    name: labels
  - expression: object.spec.template.?metadata.?labels.orValue({})
    name: podLabels
  - expression: "['guestcluster.dev/tenant', 'guestcluster.dev/cluster', 'guestcluster.dev/role']"
    name: keys
  - expression: variables.labels[?'guestcluster.dev/role'].orValue('') == 'control-plane' || variables.podLabels[?'guestcluster.dev/role'].orValue('') == 'control-plane'
    name: controlPlane
  - expression: "'VirtualMachine ' + object.metadata.?name.orValue(object.metadata.?generateName.orValue(''))"
    name: name
  - expression: variables.keys.filter(key, variables.labels[?key].orValue('') == '' || variables.labels[?key] != variables.podLabels[?key])
    name: unlabelled
  - expression: object.spec.template.spec.domain.?resources.?requests.orValue({})
    name: requests
  - expression: object.spec.template.spec.domain.?resources.?limits.orValue({})
    name: limits
  - expression: variables.keys + ['guestcluster.dev/cluster-uid']
    name: shared
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-guests-instances
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: "!(request.userInfo.username.matches('^system:serviceaccount:[^:]+:kubevirt-controller$') && object.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == 'VirtualMachine' && owner.?controller.orValue(false)))"
    name: stands-alone
  matchConstraints:
    namespaceSelector:
      matchLabels:
        guestcluster.dev/guests: "true"
    resourceRules:
    - apiGroups:
      - kubevirt.io
      apiVersions:
      - v1
      operations:
      - CREATE
      resources:
      - virtualmachineinstances
  validations:
  - expression: size(variables.unlabelled) == 0
    messageExpression: "variables.name + \" belongs to no guest: write \" + variables.unlabelled.join(\", \") + \" in metadata.labels\""
  - expression: variables.labels[?'guestcluster.dev/role'].orValue('worker') in ['control-plane', 'worker']
    messageExpression: "variables.name + \" has an unknown role: write guestcluster.dev/role: control-plane, or worker\""
  - expression: "!variables.controlPlane || variables.podLabels[?'guestcluster.dev/profile'].orValue('') == 'lab' || object.spec.?affinity.?podAntiAffinity.?requiredDuringSchedulingIgnoredDuringExecution.orValue([]).exists(term, term.topologyKey == 'kubernetes.io/hostname' && !has(term.namespaceSelector) && size(term.?namespaces.orValue([])) == 0 && size(term.?matchLabelKeys.orValue([])) == 0 && size(term.?mismatchLabelKeys.orValue([])) == 0 && size(term.?labelSelector.?matchExpressions.orValue([])) == 0 && ['guestcluster.dev/cluster', 'guestcluster.dev/role'].all(key, key in term.?labelSelector.?matchLabels.orValue({})) && term.?labelSelector.?matchLabels.orValue({}).all(key, key == 'kubevirt.io' ? term.labelSelector.matchLabels[key] == 'virt-launcher' : (key in variables.shared && term.labelSelector.matchLabels[key] == variables.podLabels[?key].orValue(''))))"
    messageExpression: "variables.name + \" may share a host with another control-plane machine of its cluster: write a required podAntiAffinity with topologyKey kubernetes.io/hostname and the matchLabels guestcluster.dev/cluster and guestcluster.dev/role of its own; or label it guestcluster.dev/profile: lab\""
  - expression: "!variables.controlPlane || object.spec.domain.?cpu.?dedicatedCpuPlacement.orValue(false) || variables.podLabels[?'guestcluster.dev/cpu'].orValue('') == 'shared'"
    messageExpression: "variables.name + \" is a control plane without CPUs of its own: write domain.cpu.dedicatedCpuPlacement: true, or label it guestcluster.dev/cpu: shared\""
  - expression: "!variables.controlPlane || ['cpu', 'memory'].all(key, key in variables.requests && key in variables.limits && quantity(string(variables.requests[key])).compareTo(quantity(string(variables.limits[key]))) == 0)"
    messageExpression: "variables.name + \" is a control plane without Guaranteed resources: write the same cpu and memory in domain.resources.requests and in domain.resources.limits\""
  - expression: "!variables.controlPlane || !has(object.spec.domain.memory) || !has(object.spec.domain.memory.guest) || !('memory' in variables.requests) || quantity(string(variables.requests['memory'])).compareTo( quantity(string(object.spec.domain.memory.guest))) >= 0"
    messageExpression: "variables.name + \" is a control plane that asks for less memory than its guest has: write at least domain.memory.guest in domain.resources.requests.memory and in domain.resources.limits.memory\""
  - expression: "!variables.controlPlane || !object.spec.?volumes.orValue([]).exists(volume, has(volume.containerDisk) || has(volume.ephemeral))"
    messageExpression: "variables.name + \" is a control plane on a disk that forgets: write a dataVolume or persistentVolumeClaim in place of containerDisk and ephemeral\""
  - expression: "!variables.controlPlane || variables.podLabels[?'guestcluster.dev/stable-address'].orValue( variables.labels[?'guestcluster.dev/stable-address'].orValue('')) == 'service' || !object.spec.domain.?devices.?interfaces.orValue([]).exists(interface, has(interface.masquerade))"
    messageExpression: "variables.name + \" is a control plane whose address inside the guest no other machine reaches: write bridge in place of masquerade, or label it guestcluster.dev/stable-address: service if its address inside is that of its Service\""
  variables:
  - expression: object.metadata.?labels.orValue({})
    name: labels
  - expression: object.metadata.?labels.orValue({})
    name: podLabels
  - expression: "['guestcluster.dev/tenant', 'guestcluster.dev/cluster', 'guestcluster.dev/role']"
    name: keys
  - expression: variables.labels[?'guestcluster.dev/role'].orValue('') == 'control-plane' || variables.podLabels[?'guestcluster.dev/role'].orValue('') == 'control-plane'
    name: controlPlane
  - expression: "'VirtualMachineInstance ' + object.metadata.?name.orValue(object.metadata.?generateName.orValue(''))"
    name: name
  - expression: variables.keys.filter(key, variables.labels[?key].orValue('') == '' || variables.labels[?key] != variables.podLabels[?key])
    name: unlabelled
  - expression: object.spec.domain.?resources.?requests.orValue({})
    name: requests
  - expression: object.spec.domain.?resources.?limits.orValue({})
    name: limits
  - expression: variables.keys + ['guestcluster.dev/cluster-uid']
    name: shared
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-capk-templates
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: "!has(object.metadata.deletionTimestamp)"
    name: stays
  - expression: request.operation == 'CREATE' || object.spec != oldObject.spec
    name: changes
  matchConstraints:
    resourceRules:
    - apiGroups:
      - infrastructure.cluster.x-k8s.io
      apiVersions:
      - v1alpha1
      operations:
      - CREATE
      - UPDATE
      resources:
      - kubevirtmachinetemplates
      - kubevirtmachines
  validations:
  - expression: object.kind != 'KubevirtMachineTemplate' || request.operation == 'CREATE' || request.?dryRun.orValue(false) || object.spec == oldObject.spec
    messageExpression: "variables.name + \" cannot be changed, since machines were made from it: make a template of another name, and refer to that one\""
  - expression: object.kind != 'KubevirtMachine' || request.operation == 'CREATE' || oldObject.spec.?providerID.orValue('') == '' || object.spec.virtualMachineTemplate == oldObject.spec.virtualMachineTemplate
    messageExpression: "variables.name + \" runs, and a change would have no effect on it: make a KubevirtMachineTemplate of another name, and refer to that one\""
  - expression: isQuantity(variables.guest) && quantity(variables.guest).isGreaterThan(quantity('0'))
    messageExpression: "variables.name + \" has the memory \" + variables.guest + \" in domain.memory.guest: write a positive quantity, such as 4Gi\""
  - expression: "['cores', 'sockets', 'threads'].all(key, variables.spec.domain.?cpu[?key].orValue(1) != 0)"
    messageExpression: "variables.name + \" has no processor: write cores, sockets and threads of domain.cpu as 1 or more, or leave them out\""
  - expression: variables.spec.?volumes.orValue([]).all(volume, volume.?containerDisk.?image.orValue('x') != '')
    messageExpression: "variables.name + \" has a containerDisk without an image: write one\""
  - expression: variables.spec.?volumes.orValue([]).all(volume, volume.name != 'cloudinitvolume')
    messageExpression: "variables.name + \" has a volume cloudinitvolume, which is the name of the one with the first-boot document: choose another name\""
  variables:
  - expression: "object.kind == 'KubevirtMachineTemplate' ? object.spec.template.spec : object.spec"
    name: machine
  - expression: variables.machine.virtualMachineTemplate.spec.template.spec
    name: spec
  - expression: object.kind + ' ' + object.metadata.?name.orValue(object.metadata.?generateName.orValue(''))
    name: name
  - expression: string(variables.spec.domain.?memory.?guest.orValue('1'))
    name: guest
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-capk-clusters
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: "!has(object.metadata.deletionTimestamp)"
    name: stays
  - expression: "(object.kind == 'Cluster' ? object.spec.?infrastructureRef.?kind.orValue('') : object.kind == 'MachineDeployment' ? object.spec.template.spec.infrastructureRef.kind : object.spec.machineTemplate.spec.infrastructureRef.kind).startsWith('Kubevirt')"
    name: runs-on-kubevirt
  matchConstraints:
    resourceRules:
    - apiGroups:
      - cluster.x-k8s.io
      apiVersions:
      - v1beta2
      operations:
      - CREATE
      - UPDATE
      resources:
      - clusters
      - machinedeployments
    - apiGroups:
      - controlplane.cluster.x-k8s.io
      apiVersions:
      - v1beta2
      operations:
      - CREATE
      - UPDATE
      resources:
      - kubeadmcontrolplanes
  validations:
  - expression: object.kind != 'Cluster' || request.operation != 'CREATE' || size(variables.name) <= 60
    messageExpression: "\"the name \" + variables.name + \" is too long for the Service of the Cluster's API: choose one of at most 60 characters\""
  - expression: variables.version == '' || variables.version == variables.before || variables.version.matches('^v?1\\.([1-4]?[0-9]|50)\\.')
    messageExpression: "object.kind + \" \" + variables.name + \" asks for Kubernetes \" + variables.version + \", which there is not: write the version that its machines' image has, such as v1.36.3\""
  variables:
  - expression: object.metadata.?name.orValue('')
    name: name
  - expression: "object.kind == 'Cluster' ? '' : object.kind == 'MachineDeployment' ? object.spec.template.spec.?version.orValue('') : object.spec.version"
    name: version
  - expression: "request.operation == 'CREATE' || object.kind == 'Cluster' ? '' : object.kind == 'MachineDeployment' ? oldObject.spec.template.spec.?version.orValue('') : oldObject.spec.version"
    name: before
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-deletion
spec:
  policyName: guestcluster-operator-deletion
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-namespace-deletion
spec:
  paramRef:
    parameterNotFoundAction: Allow
    selector: {}
  policyName: guestcluster-operator-namespace-deletion
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-guests
spec:
  policyName: guestcluster-operator-guests
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-guests-instances
spec:
  policyName: guestcluster-operator-guests-instances
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-capk-templates
spec:
  policyName: guestcluster-operator-capk-templates
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/instance: guestcluster-operator
    app.kubernetes.io/name: guestcluster-operator
    app.kubernetes.io/version: "0.1.0"
    cluster.x-k8s.io/provider: infrastructure-guestcluster
  name: guestcluster-operator-capk-clusters
spec:
  policyName: guestcluster-operator-capk-clusters
  validationActions:
  - Deny
