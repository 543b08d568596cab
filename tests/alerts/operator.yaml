# promtool tests for operator and HostMaintenance alerts; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: fires for a stuck HostMaintenance
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_maintenance_machines_left{host="host-3", name="host-3-firmware", instance="operator-1"}'
        values: '4x10 3x120'
    alert_rule_test:
      - { eval_time: 50m, alertname: HostMaintenanceStuck, exp_alerts: [] }
      - { eval_time: 73m, alertname: HostMaintenanceStuck, exp_alerts: [] }
      - eval_time: 100m
        alertname: HostMaintenanceStuck
        exp_alerts:
          - exp_labels: { severity: warning, host: host-3, name: host-3-firmware }
            exp_annotations:
              summary: 'HostMaintenance host-3-firmware is stuck draining host host-3.'
              description: >-
                3 guest machines remain on host host-3, with no progress for an hour. For each machine's blocker,
                see status.machines in kubectl get hostmaintenance host-3-firmware -o yaml.
  - name: fires across an operator failover
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_maintenance_machines_left{host="host-3", name="host-3-firmware", instance="operator-1"}'
        values: '3x60 _x60'
      - series: 'guestcluster_operator_maintenance_machines_left{host="host-3", name="host-3-firmware", instance="operator-2"}'
        values: '_x61 3x60'
    alert_rule_test:
      - eval_time: 100m
        alertname: HostMaintenanceStuck
        exp_alerts:
          - exp_labels: { severity: warning, host: host-3, name: host-3-firmware }
            exp_annotations:
              summary: 'HostMaintenance host-3-firmware is stuck draining host host-3.'
              description: >-
                3 guest machines remain on host host-3, with no progress for an hour. For each machine's blocker,
                see status.machines in kubectl get hostmaintenance host-3-firmware -o yaml.
  - name: ignores progressing and completed maintenance
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_maintenance_machines_left{host="host-3", name="host-3-firmware", instance="operator-1"}'
        values: '4x40 3x40 2x40 1x40 0x90'
    alert_rule_test:
      - { eval_time: 90m, alertname: HostMaintenanceStuck, exp_alerts: [] }
      - { eval_time: 150m, alertname: HostMaintenanceStuck, exp_alerts: [] }
      - { eval_time: 245m, alertname: HostMaintenanceStuck, exp_alerts: [] }
  - name: fires when operator metrics disappear
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_clusters{ready="True", instance="operator-1"}'
        values: '3x20 _x60'
      - series: 'guestcluster_operator_clusters{ready="True", instance="operator-2"}'
        values: '3x20 _x60'
    alert_rule_test:
      - { eval_time: 30m, alertname: GuestClusterOperatorGone, exp_alerts: [] }
      - eval_time: 45m
        alertname: GuestClusterOperatorGone
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 'The GuestCluster operator has stopped reporting metrics.'
              description: >-
                Guest alerts cannot fire. If the operator is down, guests keep serving, but remediation, host drains
                and certificate renewal have stopped. Check that its Pods are running and that Prometheus can scrape
                them: kubectl get pods -A -l app.kubernetes.io/name=guestcluster-operator.
  - name: ignores the loss of one replica
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_clusters{ready="True", instance="operator-1"}'
        values: '3x20 _x60'
      - series: 'guestcluster_operator_clusters{ready="True", instance="operator-2"}'
        values: '3x80'
    alert_rule_test:
      - { eval_time: 45m, alertname: GuestClusterOperatorGone, exp_alerts: [] }
  - name: fires for persistent denied errors
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_reconcile_failures_total{class="denied", instance="operator-1"}'
        values: '0+1x40 0+1x30'
    alert_rule_test:
      - { eval_time: 25m, alertname: GuestClusterOperatorFails, exp_alerts: [] }
      - eval_time: 50m
        alertname: GuestClusterOperatorFails
        exp_alerts:
          - exp_labels: { severity: warning, class: denied }
            exp_annotations:
              summary: 'GuestCluster reconciles keep failing (denied).'
              description: >-
                RBAC, a quota or an admission policy denies the operator's requests. An administrator must allow
                them. See the operator log for the guest and the error.
  - name: fires for persistent rejected errors
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_reconcile_failures_total{class="rejected", instance="operator-1"}'
        values: '0+1x40 0+1x30'
    alert_rule_test:
      - { eval_time: 25m, alertname: GuestClusterOperatorFails, exp_alerts: [] }
      - eval_time: 50m
        alertname: GuestClusterOperatorFails
        exp_alerts:
          - exp_labels: { severity: warning, class: rejected }
            exp_annotations:
              summary: 'GuestCluster reconciles keep failing (rejected).'
              description: >-
                An API server rejects the operator's requests. Check for version skew and admission webhooks. See
                the operator log for the guest and the error.
  - name: fires for persistent internal errors
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_reconcile_failures_total{class="bug", instance="operator-1"}'
        values: '0+1x40 0+1x30'
    alert_rule_test:
      - { eval_time: 25m, alertname: GuestClusterOperatorFails, exp_alerts: [] }
      - eval_time: 50m
        alertname: GuestClusterOperatorFails
        exp_alerts:
          - exp_labels: { severity: warning, class: bug }
            exp_annotations:
              summary: 'GuestCluster reconciles keep failing (bug).'
              description: >-
                The operator hit an internal error. Report it as a bug and attach the log. See the operator log for
                the guest and the error.
  - name: ignores transient errors, a single failure and an operator restart
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_reconcile_failures_total{class="transient", instance="operator-1"}'
        values: '0+5x60'
      - series: 'guestcluster_operator_reconcile_failures_total{class="denied", instance="operator-1"}'
        values: '0x10 1x60'
      - series: 'guestcluster_operator_reconcile_failures_total{class="rejected", instance="operator-1"}'
        values: '40x20 0x40'
    alert_rule_test:
      - { eval_time: 22m, alertname: GuestClusterOperatorFails, exp_alerts: [] }
      - { eval_time: 50m, alertname: GuestClusterOperatorFails, exp_alerts: [] }
