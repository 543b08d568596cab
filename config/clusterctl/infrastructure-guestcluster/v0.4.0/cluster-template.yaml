# A guest behind a load balancer, whose machines have disks that last: filled from the image when a machine is
# made, and there again when it is started on another host.
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: "${CLUSTER_NAME}"
  namespace: "${NAMESPACE}"
spec:
  # Neither may overlap with the ranges of the cluster that the machines run in.
  clusterNetwork:
    pods:
      cidrBlocks: ["${POD_CIDR:=10.243.0.0/16}"]
    services:
      cidrBlocks: ["${SERVICE_CIDR:=10.95.0.0/16}"]
  infrastructureRef:
    apiGroup: infrastructure.cluster.x-k8s.io
    kind: KubevirtCluster
    name: "${CLUSTER_NAME}"
  controlPlaneRef:
    apiGroup: controlplane.cluster.x-k8s.io
    kind: KubeadmControlPlane
    name: "${CLUSTER_NAME}-control-plane"
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha1
kind: KubevirtCluster
metadata:
  name: "${CLUSTER_NAME}"
  namespace: "${NAMESPACE}"
spec:
  controlPlaneServiceTemplate:
    spec:
      type: LoadBalancer
---
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: KubeadmControlPlane
metadata:
  name: "${CLUSTER_NAME}-control-plane"
  namespace: "${NAMESPACE}"
spec:
  replicas: ${CONTROL_PLANE_MACHINE_COUNT}
  version: "${KUBERNETES_VERSION}"
  machineTemplate:
    spec:
      infrastructureRef:
        apiGroup: infrastructure.cluster.x-k8s.io
        kind: KubevirtMachineTemplate
        name: "${CLUSTER_NAME}-control-plane"
  kubeadmConfigSpec:
    initConfiguration:
      timeouts:
        # kubeadm init waits for the API server under this timeout, by default one minute.
        kubernetesAPICallSeconds: 300
      nodeRegistration:
        criSocket: "${CRI_PATH:=unix:///run/containerd/containerd.sock}"
    joinConfiguration:
      nodeRegistration:
        criSocket: "${CRI_PATH:=unix:///run/containerd/containerd.sock}"
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha1
kind: KubevirtMachineTemplate
metadata:
  name: "${CLUSTER_NAME}-control-plane"
  namespace: "${NAMESPACE}"
spec:
  template:
    spec:
      virtualMachineTemplate:
        spec:
          runStrategy: Always
          dataVolumeTemplates:
            - metadata:
                name: root
              spec:
                source:
                  registry:
                    url: "docker://${NODE_VM_IMAGE_TEMPLATE}"
                storage:
                  storageClassName: "${STORAGE_CLASS_NAME}"
                  resources:
                    requests:
                      storage: "${ROOT_VOLUME_SIZE:=20Gi}"
          template:
            spec:
              evictionStrategy: External
              domain:
                cpu:
                  cores: ${CONTROL_PLANE_CORES:=2}
                memory:
                  guest: "${CONTROL_PLANE_MEMORY:=4Gi}"
                devices:
                  disks:
                    - name: root
                      disk: {bus: virtio}
                  interfaces:
                    - name: default
                      bridge: {}
              networks:
                - name: default
                  pod: {}
              volumes:
                - name: root
                  dataVolume:
                    name: root
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachineDeployment
metadata:
  name: "${CLUSTER_NAME}-md-0"
  namespace: "${NAMESPACE}"
spec:
  clusterName: "${CLUSTER_NAME}"
  replicas: ${WORKER_MACHINE_COUNT}
  selector:
    matchLabels: {}
  template:
    spec:
      clusterName: "${CLUSTER_NAME}"
      version: "${KUBERNETES_VERSION}"
      bootstrap:
        configRef:
          apiGroup: bootstrap.cluster.x-k8s.io
          kind: KubeadmConfigTemplate
          name: "${CLUSTER_NAME}-md-0"
      infrastructureRef:
        apiGroup: infrastructure.cluster.x-k8s.io
        kind: KubevirtMachineTemplate
        name: "${CLUSTER_NAME}-md-0"
---
apiVersion: bootstrap.cluster.x-k8s.io/v1beta2
kind: KubeadmConfigTemplate
metadata:
  name: "${CLUSTER_NAME}-md-0"
  namespace: "${NAMESPACE}"
spec:
  template:
    spec:
      joinConfiguration:
        nodeRegistration:
          criSocket: "${CRI_PATH:=unix:///run/containerd/containerd.sock}"
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha1
kind: KubevirtMachineTemplate
metadata:
  name: "${CLUSTER_NAME}-md-0"
  namespace: "${NAMESPACE}"
spec:
  template:
    spec:
      virtualMachineTemplate:
        spec:
          runStrategy: Always
          dataVolumeTemplates:
            - metadata:
                name: root
              spec:
                source:
                  registry:
                    url: "docker://${NODE_VM_IMAGE_TEMPLATE}"
                storage:
                  storageClassName: "${STORAGE_CLASS_NAME}"
                  resources:
                    requests:
                      storage: "${ROOT_VOLUME_SIZE:=20Gi}"
          template:
            spec:
              evictionStrategy: External
              domain:
                cpu:
                  cores: ${WORKER_CORES:=2}
                memory:
                  guest: "${WORKER_MEMORY:=4Gi}"
                devices:
                  disks:
                    - name: root
                      disk: {bus: virtio}
                  interfaces:
                    - name: default
                      bridge: {}
              networks:
                - name: default
                  pod: {}
              volumes:
                - name: root
                  dataVolume:
                    name: root
---
# Cluster API replaces a machine because of what its provider says of it only if a check tells it to.
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachineHealthCheck
metadata:
  name: "${CLUSTER_NAME}"
  namespace: "${NAMESPACE}"
spec:
  clusterName: "${CLUSTER_NAME}"
  selector:
    matchLabels:
      cluster.x-k8s.io/cluster-name: "${CLUSTER_NAME}"
  checks:
    nodeStartupTimeoutSeconds: 1200
    unhealthyNodeConditions:
      - {type: Ready, status: Unknown, timeoutSeconds: 600}
    unhealthyMachineConditions:
      - {type: InfrastructureReady, status: "False", timeoutSeconds: 300}
