# promtool tests for disk latency alerts; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: fires for a host under I/O pressure
    interval: 1m
    input_series:
      - series: 'container_pressure_io_stalled_seconds_total{id="/", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+18x22 0+18x40'
    alert_rule_test:
      - { eval_time: 14m, alertname: HostDiskPressure, exp_alerts: [] }
      - eval_time: 30m
        alertname: HostDiskPressure
        exp_alerts:
          - exp_labels: { severity: warning, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'Host host-1 is under I/O pressure.'
              description: >-
                All non-idle tasks on host host-1 stalled on I/O 30% of the time. Find the heaviest writer
                (container_fs_writes_bytes_total, kubevirt_vmi_storage_write_traffic_bytes_total) and move it, or
                put etcd disks on a separate StorageClass.
  - name: ignores partial stalls and counter resets
    interval: 1m
    input_series:
      - series: 'container_pressure_io_stalled_seconds_total{id="/", node="host-1", instance="192.0.2.1:10250"}'
        values: '4000+6x20 0+6x20'
      - series: 'container_pressure_io_waiting_seconds_total{id="/", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+55x40'
      - series: 'container_pressure_io_stalled_seconds_total{id="/kubepods.slice", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+30x40'
    alert_rule_test:
      - { eval_time: 22m, alertname: HostDiskPressure, exp_alerts: [] }
      - { eval_time: 38m, alertname: HostDiskPressure, exp_alerts: [] }
  - name: fires for a VM stalled on I/O
    interval: 1m
    input_series:
      - series: 'container_pressure_io_stalled_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+40x40 0+40x40'
    alert_rule_test:
      - { eval_time: 25m, alertname: VirtualMachineDiskPressure, exp_alerts: [] }
      - eval_time: 50m
        alertname: VirtualMachineDiskPressure
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, pod: virt-launcher-prod-cp-1-abcde, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'The VM in Pod tenant-a/virt-launcher-prod-cp-1-abcde is under I/O pressure on host host-1.'
              description: >-
                All non-idle threads of this VM stalled on I/O 66.67% of the time. If other VMs on the same host or
                StorageClass also stall, the storage is overloaded: move some of them. Otherwise give this VM a
                faster StorageClass.
  - name: ignores short write bursts and other containers
    interval: 1m
    input_series:
      - series: 'container_pressure_io_stalled_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0x5 0+40x25 1000+18x60'
      - series: 'container_pressure_io_stalled_seconds_total{container="compute", namespace="tenant-a", pod="web-1", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+50x80'
      - series: 'container_pressure_io_stalled_seconds_total{container="guest-console-log", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+50x80'
    alert_rule_test:
      - { eval_time: 30m, alertname: VirtualMachineDiskPressure, exp_alerts: [] }
      - { eval_time: 50m, alertname: VirtualMachineDiskPressure, exp_alerts: [] }
      - { eval_time: 80m, alertname: VirtualMachineDiskPressure, exp_alerts: [] }
  - name: resolves after the VM migrates
    interval: 1m
    input_series:
      - series: 'container_pressure_io_stalled_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-abcde", node="host-1", instance="192.0.2.1:10250"}'
        values: '0+40x40 _x40'
      - series: 'container_pressure_io_stalled_seconds_total{container="compute", namespace="tenant-a", pod="virt-launcher-prod-cp-1-fghij", node="host-2", instance="192.0.2.1:10250"}'
        values: '_x39 70000+1x60'
    alert_rule_test:
      - eval_time: 39m
        alertname: VirtualMachineDiskPressure
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, pod: virt-launcher-prod-cp-1-abcde, node: host-1, instance: '192.0.2.1:10250' }
            exp_annotations:
              summary: 'The VM in Pod tenant-a/virt-launcher-prod-cp-1-abcde is under I/O pressure on host host-1.'
              description: >-
                All non-idle threads of this VM stalled on I/O 66.67% of the time. If other VMs on the same host or
                StorageClass also stall, the storage is overloaded: move some of them. Otherwise give this VM a
                faster StorageClass.
      - { eval_time: 52m, alertname: VirtualMachineDiskPressure, exp_alerts: [] }
      - { eval_time: 90m, alertname: VirtualMachineDiskPressure, exp_alerts: [] }
  - name: fires for slow WAL fsyncs
    interval: 1m
    input_series:
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.064"}'
        values: '0+900x12 0+900x40'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.128"}'
        values: '0+950x12 0+950x40'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.256"}'
        values: '0+1000x12 0+1000x40'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="+Inf"}'
        values: '0+1000x12 0+1000x40'
    alert_rule_test:
      - { eval_time: 8m, alertname: EtcdSyncSlow, exp_alerts: [] }
      - eval_time: 20m
        alertname: EtcdSyncSlow
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, cluster: prod, job: etcd, instance: prod-cp-1 }
            exp_annotations:
              summary: 'etcd member prod-cp-1 of prod has slow WAL fsyncs.'
              description: >-
                The 99th percentile WAL fsync latency of etcd member prod-cp-1 of prod is 230.4ms. The target is
                10ms; about 1s causes leader elections. Give the control plane an etcdDisk on a dedicated
                StorageClass, and check its host for I/O pressure.
  - name: falls back to the job and instance labels
    interval: 1m
    input_series:
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="kube-etcd", instance="192.0.2.1:2381", le="0.064"}'
        values: '0+900x40'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="kube-etcd", instance="192.0.2.1:2381", le="0.128"}'
        values: '0+950x40'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="kube-etcd", instance="192.0.2.1:2381", le="0.256"}'
        values: '0+1000x40'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="kube-etcd", instance="192.0.2.1:2381", le="+Inf"}'
        values: '0+1000x40'
    alert_rule_test:
      - eval_time: 20m
        alertname: EtcdSyncSlow
        exp_alerts:
          - exp_labels: { severity: warning, job: kube-etcd, instance: '192.0.2.1:2381' }
            exp_annotations:
              summary: 'etcd member 192.0.2.1:2381 of kube-etcd has slow WAL fsyncs.'
              description: >-
                The 99th percentile WAL fsync latency of etcd member 192.0.2.1:2381 of kube-etcd is 230.4ms. The
                target is 10ms; about 1s causes leader elections. Give the control plane an etcdDisk on a dedicated
                StorageClass, and check its host for I/O pressure.
  - name: ignores fast fsyncs, across a member restart
    interval: 1m
    input_series:
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.032"}'
        values: '90000+900x20 0+900x20'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.064"}'
        values: '90100+1000x20 0+1000x20'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.128"}'
        values: '90200+1000x20 0+1000x20'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="+Inf"}'
        values: '90300+1000x20 0+1000x20'
    alert_rule_test:
      - { eval_time: 22m, alertname: EtcdSyncSlow, exp_alerts: [] }
      - { eval_time: 38m, alertname: EtcdSyncSlow, exp_alerts: [] }
  - name: ignores an idle member
    interval: 1m
    input_series:
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.064"}'
        values: '5x40'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.128"}'
        values: '7x40'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="+Inf"}'
        values: '9x40'
    alert_rule_test:
      - { eval_time: 20m, alertname: EtcdSyncSlow, exp_alerts: [] }
  - name: fires for slow commits
    interval: 1m
    input_series:
      - series: 'etcd_disk_backend_commit_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.128"}'
        values: '0+900x12 0+900x40'
      - series: 'etcd_disk_backend_commit_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.256"}'
        values: '0+950x12 0+950x40'
      - series: 'etcd_disk_backend_commit_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.512"}'
        values: '0+1000x12 0+1000x40'
      - series: 'etcd_disk_backend_commit_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="+Inf"}'
        values: '0+1000x12 0+1000x40'
    alert_rule_test:
      - { eval_time: 8m, alertname: EtcdCommitSlow, exp_alerts: [] }
      - eval_time: 20m
        alertname: EtcdCommitSlow
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, cluster: prod, job: etcd, instance: prod-cp-1 }
            exp_annotations:
              summary: 'etcd member prod-cp-1 of prod has slow commits.'
              description: >-
                The 99th percentile commit latency of etcd member prod-cp-1 of prod is 460.8ms. The target is 25ms.
                Check its host for I/O pressure and its VM for CPU steal.
  - name: ignores fast commits, across a member restart
    interval: 1m
    input_series:
      - series: 'etcd_disk_backend_commit_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.064"}'
        values: '90000+900x20 0+900x20'
      - series: 'etcd_disk_backend_commit_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.128"}'
        values: '90050+1000x20 0+1000x20'
      - series: 'etcd_disk_backend_commit_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="0.256"}'
        values: '90100+1000x20 0+1000x20'
      - series: 'etcd_disk_backend_commit_duration_seconds_bucket{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1", le="+Inf"}'
        values: '90300+1000x20 0+1000x20'
    alert_rule_test:
      - { eval_time: 22m, alertname: EtcdCommitSlow, exp_alerts: [] }
      - { eval_time: 38m, alertname: EtcdCommitSlow, exp_alerts: [] }
