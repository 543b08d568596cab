# promtool tests for the alerts on the operator's readings of guests; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: names the slow member, its host and what that host waits for
    interval: 1m
    input_series:
      - { series: 'guestcluster_operator_machine_info{namespace="a", cluster="g", machine="g-cp-1", role="control-plane", host="h1", instance="leader"}', values: 1x40 }
      - { series: 'guestcluster_operator_machine_info{namespace="a", cluster="g", machine="g-cp-1", role="control-plane", host="h1", instance="standby"}', values: 1x40 }
      # The replicas disagree about this machine for a while.
      - { series: 'guestcluster_operator_machine_info{namespace="a", cluster="g", machine="g-cp-2", role="control-plane", host="h2", instance="leader"}', values: 1x40 }
      - { series: 'guestcluster_operator_machine_info{namespace="a", cluster="g", machine="g-cp-2", role="control-plane", host="h3", instance="standby"}', values: 1x12 stale }
      - { series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="a", name="g-cp-1", node="h1", id="0"}', values: 0+6x40 }
      - { series: 'kubevirt_vmi_vcpu_delay_seconds_total{namespace="b", name="g-cp-1", node="h2", id="0"}', values: 0+54x40 }
      - { series: 'container_pressure_cpu_waiting_seconds_total{id="/", node="h1"}', values: 0+12x40 }
      - { series: 'container_pressure_memory_waiting_seconds_total{id="/", node="h1"}', values: 0x40 }
      - { series: 'container_pressure_io_waiting_seconds_total{id="/", node="h1"}', values: 0+30x40 }
      - { series: 'container_pressure_io_waiting_seconds_total{id="/", node="h2"}', values: 0+54x40 }
      - { series: 'guestcluster_operator_etcd_wal_fsync_p99_seconds{namespace="a", cluster="g", machine="g-cp-1"}', values: 0.2x7 stale _x6 0.2x30 }
      - { series: 'guestcluster_operator_etcd_wal_fsync_p99_seconds{namespace="a", cluster="g", machine="g-cp-2"}', values: 0.01x15 0.2x5 0.01x20 }
      - { series: 'guestcluster_operator_etcd_backend_commit_p99_seconds{namespace="a", cluster="g", machine="g-cp-2"}', values: 0.3x40 }
      - { series: 'guestcluster_operator_etcd_peer_round_trip_p99_seconds{namespace="a", cluster="g", machine="g-cp-1"}', values: 0.184x40 }
      - { series: 'guestcluster_operator_etcd_peer_round_trip_p99_seconds{namespace="a", cluster="g", machine="g-cp-2"}', values: 0.25x40 }
      - { series: 'guestcluster_operator_etcd_leader_changes_seen{namespace="a", cluster="g", machine="g-cp-1"}', values: 7x15 9x4 3x20 }
      - { series: 'guestcluster_operator_etcd_has_leader{namespace="a", cluster="g", machine="g-cp-1"}', values: 1x5 0 0 1x9 0x20 }
      - { series: 'guestcluster_operator_guest_api_latency_seconds{namespace="a", name="g"}', values: 0.75x40 }
      - { series: 'guestcluster_operator_guest_api_latency_seconds{namespace="a", name="spike"}', values: 0.01x18 2 0.01x20 }
      - { series: 'guestcluster_operator_node_pressure_ratio{namespace="a", cluster="g", machine="g-cp-2", resource="cpu"}', values: 0.3x40 }
      - { series: 'guestcluster_operator_node_pressure_ratio{namespace="a", cluster="g", machine="g-cp-2", resource="memory"}', values: 0.3x40 }
    alert_rule_test:
      - { eval_time: 7m, alertname: EtcdWithoutLeader, exp_alerts: [] }
      - { eval_time: 9m, alertname: EtcdPeersSlow, exp_alerts: [] }
      - { eval_time: 14m, alertname: GuestAPISlow, exp_alerts: [] }
      - { eval_time: 14m, alertname: GuestNodePressure, exp_alerts: [] }
      - eval_time: 20m
        alertname: EtcdSyncSlow
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, cluster: g, machine: g-cp-1, host: h1 }
            exp_annotations:
              summary: etcd member g-cp-1 of g has slow WAL fsyncs on host h1.
              description: >-
                The 99th percentile WAL fsync latency of etcd member g-cp-1 of g is 200ms. The target is 10ms; about
                1s causes leader elections. Give the control plane an etcdDisk on a dedicated StorageClass, and check
                its host for I/O pressure. Host cpu pressure: 20%. Host io pressure: 50%. Host memory pressure: 0%.
                Host steal: 10%.
      - eval_time: 30m
        alertname: EtcdCommitSlow
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, cluster: g, machine: g-cp-2, host: h2 }
            exp_annotations:
              summary: etcd member g-cp-2 of g has slow commits on host h2.
              description: >-
                The 99th percentile commit latency of etcd member g-cp-2 of g is 300ms. The target is 25ms. Check its
                host for I/O pressure and its VM for CPU steal. Host io pressure: 90%.
      - eval_time: 30m
        alertname: EtcdPeersSlow
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, cluster: g, machine: g-cp-2, host: h2 }
            exp_annotations:
              summary: etcd member g-cp-2 of g reaches its peers slowly from host h2.
              description: >-
                A round trip to a quorum takes 250ms, and the target is 50ms. Check the host's network and the VM's
                CPU steal. Host io pressure: 90%.
      - eval_time: 30m
        alertname: EtcdLeaderChanges
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, cluster: g }
            exp_annotations:
              summary: The etcd cluster of g has frequent leader changes.
              description: >-
                The etcd cluster of g had 5 leader changes in 30 minutes. Check for CPU and disk alerts on its
                control-plane machines and their hosts, then check the network between them. g-cp-1 is on host h1.
                g-cp-2 is on host h2.
      - eval_time: 30m
        alertname: EtcdWithoutLeader
        exp_alerts:
          - exp_labels: { severity: critical, namespace: a, cluster: g, machine: g-cp-1, host: h1 }
            exp_annotations:
              summary: etcd member g-cp-1 of g has no leader on host h1.
              description: >-
                etcd member g-cp-1 of g has no leader and cannot serve writes. If all members report this, quorum is
                lost: restore the control-plane hosts (see kubectl guestcluster map) and do not delete any machine.
                If only this member does, it is partitioned: check its host's network.
      - eval_time: 30m
        alertname: GuestAPISlow
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: g }
            exp_annotations:
              summary: The API of guest a/g is slow.
              description: >-
                A health check takes 750ms on average. Check etcd's latency, then the pressure on the control-plane
                Nodes. g-cp-1 is on host h1. g-cp-2 is on host h2.
      - eval_time: 30m
        alertname: GuestNodePressure
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, cluster: g, machine: g-cp-2, host: h2, resource: memory }
            exp_annotations:
              summary: Node g-cp-2 of guest a/g is under memory pressure on host h2.
              description: >-
                Its tasks waited 30% of the time. If the host has steal time or pressure too, move VMs off it.
                Otherwise the guest's own Pods need more than the machine or their limits allow. Host io pressure: 90%.
