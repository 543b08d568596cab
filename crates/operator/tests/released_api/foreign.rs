items! {
    guestcluster_foreign::capi { Bootstrap ClusterInitialization ClusterSpec ClusterStatus
        ContractReference MachineDeletion MachineSpec MachineStatus NodeReference }
    guestcluster_foreign::capk { BootstrapCheck Endpoint Initialization KubevirtClusterSpec
        KubevirtClusterStatus KubevirtMachineSpec KubevirtMachineStatus
        KubevirtMachineTemplateResource KubevirtMachineTemplateSpec KubevirtMachineTemplateStatus
        MachineAddress SecretReference ServiceTemplate ServiceTemplateSpec SshKeys TemplateMeta
        VirtualMachineTemplate }
    guestcluster_foreign::cdi { DataVolumeSpec DataVolumeStatus }
    guestcluster_foreign::core { ClaimRef HostCondition HostNode HostNodeSpec HostNodeStatus
        LauncherPod LauncherPodSpec LauncherPodStatus PodCondition SlimIngress SlimLoadBalancer
        SlimService SlimServicePort SlimServiceSpec SlimServiceStatus SlimVolume SlimVolumeSpec }
    guestcluster_foreign::kubevirt { InstanceDevices InstanceDomain InstanceInterface
        InterfaceBinding KubeVirtSpec KubeVirtStatus Masquerade MigrationPolicySpec PhaseTransition
        VirtualMachineInstanceMigrationSpec VirtualMachineInstanceMigrationStatus
        VirtualMachineInstanceSpec VirtualMachineInstanceStatus VirtualMachineSpec
        VirtualMachineStatus VmCondition }
}

methods! {
    guestcluster_foreign::core::HostNode { is_ready }
}
