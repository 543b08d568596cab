# promtool tests for memory pressure alerts; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: fires for a host under memory pressure
    interval: 1m
    input_series:
      - series: 'container_pressure_memory_waiting_seconds_total{id="/", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+9x12 0+9x40'
    alert_rule_test:
      - { eval_time: 8m, alertname: HostMemoryPressure, exp_alerts: [] }
      - eval_time: 20m
        alertname: HostMemoryPressure
        exp_alerts:
          - exp_labels: { severity: warning, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'Host host-1 is under memory pressure.'
              description: >-
                Tasks on host host-1 waited for memory reclaim or swap 15% of the time. OOM kills or evictions may
                follow. Look for overcommitted VMs (KubeVirt's memoryOvercommit, overcommitGuestOverhead), move VMs
                off the host, and raise systemReserved.
  - name: ignores low pressure, counter resets and child cgroups
    interval: 1m
    input_series:
      - series: 'container_pressure_memory_waiting_seconds_total{id="/", node="host-1", instance="192.0.2.1:10250"}'
        values: '4000+3x20 0+3x20'
      - series: 'container_pressure_memory_waiting_seconds_total{id="/kubepods.slice", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+30x40'
    alert_rule_test:
      - { eval_time: 22m, alertname: HostMemoryPressure, exp_alerts: [] }
      - { eval_time: 38m, alertname: HostMemoryPressure, exp_alerts: [] }
  - name: fires for a launcher Pod under memory pressure
    interval: 1m
    input_series:
      - series: 'container_pressure_memory_waiting_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+9x12 0+9x40'
    alert_rule_test:
      - { eval_time: 8m, alertname: VirtualMachineMemoryPressure, exp_alerts: [] }
      - eval_time: 20m
        alertname: VirtualMachineMemoryPressure
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, pod: virt-launcher-prod-cp-1-abcde, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'The VM in Pod tenant-a/virt-launcher-prod-cp-1-abcde is under memory pressure on host host-1.'
              description: >-
                A thread of this VM waited for memory 15% of the time. If host host-1 is also under memory pressure,
                move VMs off it. Otherwise the Pod is at its memory limit and may be OOM-killed: raise KubeVirt's
                additionalGuestMemoryOverheadRatio.
      - { eval_time: 20m, alertname: HostMemoryPressure, exp_alerts: [] }
  - name: resolves after the VM migrates
    interval: 1m
    input_series:
      - series: 'container_pressure_memory_waiting_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+9x20 _x40'
      - series: 'container_pressure_memory_waiting_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-fghij", node="host-2", instance="192.0.2.1:10250"}'
        values: '_x19 70000+1x40'
    alert_rule_test:
      - eval_time: 19m
        alertname: VirtualMachineMemoryPressure
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, pod: virt-launcher-prod-cp-1-abcde, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'The VM in Pod tenant-a/virt-launcher-prod-cp-1-abcde is under memory pressure on host host-1.'
              description: >-
                A thread of this VM waited for memory 15% of the time. If host host-1 is also under memory pressure,
                move VMs off it. Otherwise the Pod is at its memory limit and may be OOM-killed: raise KubeVirt's
                additionalGuestMemoryOverheadRatio.
      - { eval_time: 32m, alertname: VirtualMachineMemoryPressure, exp_alerts: [] }
      - { eval_time: 45m, alertname: VirtualMachineMemoryPressure, exp_alerts: [] }
  - name: ignores other containers, low pressure and counter resets
    interval: 1m
    input_series:
      - series: 'container_pressure_memory_waiting_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '4000+3x20 0+3x20'
      - series: 'container_pressure_memory_waiting_seconds_total{container="compute", namespace="tenant-a", pod="web-1", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+50x40'
      - series: 'container_pressure_memory_waiting_seconds_total{container="guest-console-log", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+50x40'
    alert_rule_test:
      - { eval_time: 22m, alertname: VirtualMachineMemoryPressure, exp_alerts: [] }
      - { eval_time: 38m, alertname: VirtualMachineMemoryPressure, exp_alerts: [] }
