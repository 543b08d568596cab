# promtool tests for etcd alerts; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: fires for frequent leader changes, across member restarts
    interval: 1m
    input_series:
      - series: 'etcd_server_leader_changes_seen_total{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1"}'
        values: '7x5 8x5 9x5 1x5 2x5 3x5 4x30'
      - series: 'etcd_server_leader_changes_seen_total{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-2"}'
        values: '7x5 8x5 9x5 1x5 2x5 3x5 4x30'
    alert_rule_test:
      - { eval_time: 25m, alertname: EtcdLeaderChanges, exp_alerts: [] }
      - eval_time: 40m
        alertname: EtcdLeaderChanges
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, cluster: prod, job: etcd }
            exp_annotations:
              summary: 'The etcd cluster of prod has frequent leader changes.'
              description: >-
                The etcd cluster of prod had 5 leader changes in 30 minutes. Check for CPU and disk alerts on its
                control-plane machines and their hosts, then check the network between them.
  - name: ignores a control-plane rollout and a member restart
    interval: 1m
    input_series:
      - series: 'etcd_server_leader_changes_seen_total{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1"}'
        values: '7x5 8x5 9x5 10x40'
      - series: 'etcd_server_leader_changes_seen_total{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-2"}'
        values: '40x12 1x50'
      - series: 'etcd_server_leader_changes_seen_total{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-4"}'
        values: '_x8 1x50'
    alert_rule_test:
      - { eval_time: 20m, alertname: EtcdLeaderChanges, exp_alerts: [] }
      - { eval_time: 30m, alertname: EtcdLeaderChanges, exp_alerts: [] }
      - { eval_time: 45m, alertname: EtcdLeaderChanges, exp_alerts: [] }
  - name: fires for a member without a leader
    interval: 1m
    input_series:
      - series: 'etcd_server_has_leader{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1"}'
        values: '1x20'
      - series: 'etcd_server_has_leader{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-2"}'
        values: '1x5 0x15'
    alert_rule_test:
      - eval_time: 8m
        alertname: EtcdWithoutLeader
        exp_alerts:
          - exp_labels: { severity: critical, namespace: tenant-a, cluster: prod, job: etcd, instance: prod-cp-2 }
            exp_annotations:
              summary: 'etcd member prod-cp-2 of prod has no leader.'
              description: >-
                etcd member prod-cp-2 of prod has no leader and cannot serve writes. If all members report this,
                quorum is lost: restore the control-plane hosts (see kubectl guestcluster map) and do not delete any
                machine. If only this member does, it is partitioned: check its host's network.
  - name: ignores an election and a removed member
    interval: 1m
    input_series:
      - series: 'etcd_server_has_leader{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-1"}'
        values: '1x5 0 1x20'
      - series: 'etcd_server_has_leader{namespace="tenant-a", cluster="prod", job="etcd", instance="prod-cp-2"}'
        values: '1x5 _x20'
    alert_rule_test:
      - { eval_time: 6m, alertname: EtcdWithoutLeader, exp_alerts: [] }
      - { eval_time: 7m, alertname: EtcdWithoutLeader, exp_alerts: [] }
      - { eval_time: 20m, alertname: EtcdWithoutLeader, exp_alerts: [] }
  - name: warns of a growing database, then fires for its alarm
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_etcd_db_size_bytes{namespace="tenant-a", name="prod", machine="prod-cp-1"}'
        values: '70x15 90x30'
      - series: 'guestcluster_operator_etcd_db_quota_bytes{namespace="tenant-a", name="prod", machine="prod-cp-1"}'
        values: '100x45'
      - series: 'guestcluster_operator_etcd_alarm{namespace="tenant-a", name="prod", alarm="NOSPACE"}'
        values: '0x35 1x10'
    alert_rule_test:
      - { eval_time: 15m, alertname: GuestEtcdNearlyFull, exp_alerts: [] }
      - { eval_time: 30m, alertname: GuestEtcdAlarm, exp_alerts: [] }
      - eval_time: 30m
        alertname: GuestEtcdNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'etcd of guest tenant-a/prod uses 90% of its quota.'
              description: Delete objects in the guest, or raise quota-backend-bytes in spec.controlPlane.etcd.extraArgs.
      - eval_time: 40m
        alertname: GuestEtcdAlarm
        exp_alerts:
          - exp_labels: { severity: critical, namespace: tenant-a, name: prod, alarm: NOSPACE }
            exp_annotations:
              summary: 'etcd of guest tenant-a/prod has a NOSPACE alarm.'
              description: The guest rejects writes. See its EtcdHealthy condition for the fix.
