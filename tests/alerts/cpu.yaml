# promtool tests for CPU contention alerts; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: fires for one delayed control-plane vCPU, across a counter reset
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '0x30'
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-1", id="1", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '0+18x12 0+18x30'
    alert_rule_test:
      - { eval_time: 8m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
      - eval_time: 20m
        alertname: GuestControlPlaneCPUDelayed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod-cp-1, node: host-1 }
            exp_annotations:
              summary: 'Control-plane machine tenant-a/prod-cp-1 has CPU contention on host host-1.'
              description: >-
                A vCPU of tenant-a/prod-cp-1 waited for a host CPU 30% of the time. Other processes are using its
                CPUs. On host host-1, check that the kubelet's cpuManagerPolicy is static and that daemons and
                interrupts are confined to reservedSystemCPUs. Until then, drain the host with a HostMaintenance or
                kubectl drain.
      - { eval_time: 20m, alertname: VirtualMachineCPUDelayed, exp_alerts: [] }
  - name: treats a control plane on shared CPUs like other VMs
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane", kubernetes_vmi_label_guestcluster_dev_cpu="shared"}'
        values: '0+18x30'
    alert_rule_test:
      - { eval_time: 25m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
      - eval_time: 25m
        alertname: VirtualMachineCPUDelayed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod-cp-1, node: host-1 }
            exp_annotations:
              summary: 'VM tenant-a/prod-cp-1 has high CPU steal on host host-1.'
              description: >-
                A vCPU of tenant-a/prod-cp-1 waited for a host CPU 30% of the time. Host host-1 is overcommitted, or
                the VM's CPU limit is below its vCPU count. Move VMs off the host, lower KubeVirt's
                cpuAllocationRatio, or give latency-sensitive VMs dedicated CPUs.
  - name: ignores low control-plane vCPU delay
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '0+2x30'
    alert_rule_test:
      - { eval_time: 20m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
  - name: ignores a burst shorter than ten minutes
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '0x10 0+20x4 80x30'
    alert_rule_test:
      - { eval_time: 14m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
      - { eval_time: 22m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
      - { eval_time: 30m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
  - name: ignores a counter reset
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '5000+1x20 0+1x30'
    alert_rule_test:
      - { eval_time: 22m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
      - { eval_time: 34m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
  - name: fires only for the source host of a migrated control-plane VM
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '0+6x20 _x40'
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-2", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '_x19 90000+1x40'
    alert_rule_test:
      - eval_time: 18m
        alertname: GuestControlPlaneCPUDelayed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod-cp-1, node: host-1 }
            exp_annotations:
              summary: 'Control-plane machine tenant-a/prod-cp-1 has CPU contention on host host-1.'
              description: >-
                A vCPU of tenant-a/prod-cp-1 waited for a host CPU 10% of the time. Other processes are using its
                CPUs. On host host-1, check that the kubelet's cpuManagerPolicy is static and that daemons and
                interrupts are confined to reservedSystemCPUs. Until then, drain the host with a HostMaintenance or
                kubectl drain.
      - { eval_time: 32m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
      - { eval_time: 45m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
  - name: fires for the target host if the delay continues there
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '0+6x20 _x40'
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-cp-1", node="host-2", id="0", kubernetes_vmi_label_guestcluster_dev_role="control-plane"}'
        values: '_x19 90000+6x40'
    alert_rule_test:
      - eval_time: 40m
        alertname: GuestControlPlaneCPUDelayed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod-cp-1, node: host-2 }
            exp_annotations:
              summary: 'Control-plane machine tenant-a/prod-cp-1 has CPU contention on host host-2.'
              description: >-
                A vCPU of tenant-a/prod-cp-1 waited for a host CPU 10% of the time. Other processes are using its
                CPUs. On host host-2, check that the kubelet's cpuManagerPolicy is static and that daemons and
                interrupts are confined to reservedSystemCPUs. Until then, drain the host with a HostMaintenance or
                kubectl drain.
  - name: fires for a worker with CPU steal
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-general-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="worker"}'
        values: '0+18x22 0+18x40'
    alert_rule_test:
      - { eval_time: 14m, alertname: VirtualMachineCPUDelayed, exp_alerts: [] }
      - eval_time: 30m
        alertname: VirtualMachineCPUDelayed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod-general-1, node: host-1 }
            exp_annotations:
              summary: 'VM tenant-a/prod-general-1 has high CPU steal on host host-1.'
              description: >-
                A vCPU of tenant-a/prod-general-1 waited for a host CPU 30% of the time. Host host-1 is
                overcommitted, or the VM's CPU limit is below its vCPU count. Move VMs off the host, lower
                KubeVirt's cpuAllocationRatio, or give latency-sensitive VMs dedicated CPUs.
      - { eval_time: 30m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
  - name: fires for a VM outside any guest
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="office", name="mail", node="host-1", id="0"}'
        values: '0+18x40'
    alert_rule_test:
      - eval_time: 30m
        alertname: VirtualMachineCPUDelayed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: office, name: mail, node: host-1 }
            exp_annotations:
              summary: 'VM office/mail has high CPU steal on host host-1.'
              description: >-
                A vCPU of office/mail waited for a host CPU 30% of the time. Host host-1 is overcommitted, or the
                VM's CPU limit is below its vCPU count. Move VMs off the host, lower KubeVirt's cpuAllocationRatio,
                or give latency-sensitive VMs dedicated CPUs.
  - name: ignores low worker delay and counter resets
    interval: 1m
    input_series:
      - series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="tenant-a", name="prod-general-1", node="host-1", id="0", kubernetes_vmi_label_guestcluster_dev_role="worker"}'
        values: '0+9x20 0+9x40'
    alert_rule_test:
      - { eval_time: 22m, alertname: VirtualMachineCPUDelayed, exp_alerts: [] }
      - { eval_time: 40m, alertname: VirtualMachineCPUDelayed, exp_alerts: [] }
  - name: fires for a host under CPU pressure
    interval: 1m
    input_series:
      - series: 'container_pressure_cpu_waiting_seconds_total{id="/", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+45x22 0+45x40'
    alert_rule_test:
      - { eval_time: 14m, alertname: HostCPUPressure, exp_alerts: [] }
      - eval_time: 30m
        alertname: HostCPUPressure
        exp_alerts:
          - exp_labels: { severity: warning, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'Host host-1 is under CPU pressure.'
              description: >-
                Tasks on host host-1 waited for a CPU 75% of the time. Pods there use more CPU than they request.
                Look for overcommitted VMs (KubeVirt's cpuAllocationRatio) and Pods without limits, and move some to
                another host.
  - name: falls back to the instance label
    interval: 1m
    input_series:
      - series: 'container_pressure_cpu_waiting_seconds_total{id="/", instance="host-1"}'
        values: '0+45x40'
    alert_rule_test:
      - eval_time: 30m
        alertname: HostCPUPressure
        exp_alerts:
          - exp_labels: { severity: warning, instance: host-1 }
            exp_annotations:
              summary: 'Host host-1 is under CPU pressure.'
              description: >-
                Tasks on host host-1 waited for a CPU 75% of the time. Pods there use more CPU than they request.
                Look for overcommitted VMs (KubeVirt's cpuAllocationRatio) and Pods without limits, and move some to
                another host.
  - name: ignores a busy host and pressure in child cgroups
    interval: 1m
    input_series:
      - series: 'container_pressure_cpu_waiting_seconds_total{id="/", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+24x20 0+24x20'
      - series: 'container_pressure_cpu_waiting_seconds_total{id="/kubepods.slice", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+54x40'
    alert_rule_test:
      - { eval_time: 22m, alertname: HostCPUPressure, exp_alerts: [] }
      - { eval_time: 38m, alertname: HostCPUPressure, exp_alerts: [] }
  - name: fires for a launcher Pod under CPU pressure
    interval: 1m
    input_series:
      - series: 'container_pressure_cpu_waiting_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+24x22 0+24x40'
    alert_rule_test:
      - { eval_time: 14m, alertname: VirtualMachineCPUPressure, exp_alerts: [] }
      - eval_time: 30m
        alertname: VirtualMachineCPUPressure
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, pod: virt-launcher-prod-cp-1-abcde, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'The VM in Pod tenant-a/virt-launcher-prod-cp-1-abcde is under CPU pressure on host host-1.'
              description: >-
                A vCPU or emulator thread of this VM waited for a CPU 40% of the time. If the vCPUs are not delayed,
                set isolateEmulatorThread. Otherwise host host-1 is overcommitted: move VMs off it.
  - name: ignores other containers, low pressure and counter resets
    interval: 1m
    input_series:
      - series: 'container_pressure_cpu_waiting_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '900+12x20 0+12x20'
      - series: 'container_pressure_cpu_waiting_seconds_total{container="compute", namespace="tenant-a", pod="web-1", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+50x40'
      - series: 'container_pressure_cpu_waiting_seconds_total{container="guest-console-log", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+50x40'
    alert_rule_test:
      - { eval_time: 22m, alertname: VirtualMachineCPUPressure, exp_alerts: [] }
      - { eval_time: 38m, alertname: VirtualMachineCPUPressure, exp_alerts: [] }
  - name: resolves after the VM migrates
    interval: 1m
    input_series:
      - series: 'container_pressure_cpu_waiting_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+24x20 _x40'
      - series: 'container_pressure_cpu_waiting_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-fghij", node="host-2", instance="192.0.2.1:10250"}'
        values: '_x19 70000+2x40'
    alert_rule_test:
      - eval_time: 19m
        alertname: VirtualMachineCPUPressure
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, pod: virt-launcher-prod-cp-1-abcde, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'The VM in Pod tenant-a/virt-launcher-prod-cp-1-abcde is under CPU pressure on host host-1.'
              description: >-
                A vCPU or emulator thread of this VM waited for a CPU 40% of the time. If the vCPUs are not delayed,
                set isolateEmulatorThread. Otherwise host host-1 is overcommitted: move VMs off it.
      - { eval_time: 32m, alertname: VirtualMachineCPUPressure, exp_alerts: [] }
      - { eval_time: 45m, alertname: VirtualMachineCPUPressure, exp_alerts: [] }
