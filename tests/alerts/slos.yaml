# promtool tests for the burn-rate alerts; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/slos.yaml]
evaluation_interval: 30s
tests:
  - name: a guest outage pages for that guest only, and resolves
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_guest_api_up{namespace="tenant-a", name="prod"}'
        values: '1x9 0x9 1x60'
      - series: 'guestcluster_operator_guest_api_up{namespace="tenant-a", name="dev"}'
        values: '1x80'
      - series: 'guestcluster_operator_leader{instance="operator-1"}'
        values: '1x80'
    alert_rule_test:
      - { eval_time: 9m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: [] }
      - eval_time: 13m
        alertname: GuestAPIErrorBudgetFastBurn
        exp_alerts: &guest-api-fast
          - exp_labels: { severity: critical, slo: guest-api, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: The API of guest tenant-a/prod is rapidly using up its error budget.
              description: >-
                The API is or was just unavailable. For the cause, run
                kubectl guestcluster describe -n tenant-a prod.
      - { eval_time: 19m, alertname: GuestManagementErrorBudgetFastBurn, exp_alerts: [] }
      - { eval_time: 51m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: [] }
  - name: one failed sample of a new guest does not alert
    interval: 30s
    input_series:
      - series: 'guestcluster_operator_guest_api_up{namespace="tenant-a", name="prod"}'
        values: '1 0 1x140'
    alert_rule_test:
      - { eval_time: 4m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: [] }
      - { eval_time: 65m, alertname: GuestAPIErrorBudgetSlowBurn, exp_alerts: [] }
  - name: the alert resolves when the guest is deleted
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_guest_api_up{namespace="tenant-a", name="prod"}'
        values: '0x9 stale'
    alert_rule_test:
      - { eval_time: 9m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: *guest-api-fast }
      - { eval_time: 16m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: [] }
  - name: a long guest outage leaves a warning after the page
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_guest_api_up{namespace="tenant-a", name="prod"}'
        values: '0x5 1x70'
    alert_rule_test:
      - { eval_time: 70m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: [] }
      - eval_time: 70m
        alertname: GuestAPIErrorBudgetSlowBurn
        exp_alerts: &guest-api-slow
          - exp_labels: { severity: warning, slo: guest-api, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: The API of guest tenant-a/prod is steadily using up its error budget.
              description: >-
                Compare the outages on the guest dashboard with host drains, rollouts and etcd alerts.
  - name: a leader failover does not alert
    interval: 30s
    input_series:
      - series: 'guestcluster_operator_leader{instance="operator-1"}'
        values: '1x9 stale'
      - series: 'guestcluster_operator_leader{instance="operator-2"}'
        values: '0x11 1x140'
    alert_rule_test:
      - { eval_time: 9m, alertname: GuestManagementErrorBudgetFastBurn, exp_alerts: [] }
      - { eval_time: 70m, alertname: GuestManagementErrorBudgetSlowBurn, exp_alerts: [] }
  - name: a management outage pages although guests are up
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_leader{instance="operator-1"}'
        values: '1x90'
      - series: 'guestcluster_operator_guest_api_up{namespace="tenant-a", name="prod"}'
        values: '1x90'
      - series: 'guestcluster_operator_management_outage{namespace="tenant-a", name="prod", cause="WritesFailing"}'
        values: '1x24 stale'
    alert_rule_test:
      - { eval_time: 5m, alertname: GuestManagementErrorBudgetFastBurn, exp_alerts: [] }
      - eval_time: 7m
        alertname: GuestManagementErrorBudgetFastBurn
        exp_alerts: &management-fast
          - exp_labels: { severity: critical, slo: management }
            exp_annotations:
              summary: The GuestCluster management plane is rapidly using up its error budget.
              description: >-
                Machines may not be created, moved or remediated. The metric guestcluster_operator_management_outage
                has the cause. If it is absent, check that the operator runs and has a leader.
      - { eval_time: 7m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestManagementErrorBudgetFastBurn, exp_alerts: [] }
      - eval_time: 85m
        alertname: GuestManagementErrorBudgetSlowBurn
        exp_alerts: &management-slow
          - exp_labels: { severity: warning, slo: management }
            exp_annotations:
              summary: The GuestCluster management plane is steadily using up its error budget.
              description: >-
                Look for repeated restarts of the operator, KubeVirt, CDI or the infrastructure API server.
  - name: replicas without a leader page
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_leader{instance="operator-1"}'
        values: '0x10'
      - series: 'guestcluster_operator_leader{instance="operator-2"}'
        values: '0x10'
    alert_rule_test:
      - { eval_time: 7m, alertname: GuestManagementErrorBudgetFastBurn, exp_alerts: *management-fast }
  - name: a vanished operator burns only the management budget
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_leader{instance="operator-1"}'
        values: '1x4 stale'
      - series: 'guestcluster_operator_guest_api_up{namespace="tenant-a", name="prod"}'
        values: '1x4 stale'
    alert_rule_test:
      - { eval_time: 15m, alertname: GuestManagementErrorBudgetFastBurn, exp_alerts: *management-fast }
      - { eval_time: 15m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: [] }
  - name: no alert fires without metrics
    interval: 1m
    input_series:
      - series: 'up{job="other"}'
        values: '1x15'
    alert_rule_test:
      - { eval_time: 15m, alertname: GuestManagementErrorBudgetFastBurn, exp_alerts: [] }
      - { eval_time: 15m, alertname: GuestAPIErrorBudgetFastBurn, exp_alerts: [] }
