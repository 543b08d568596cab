# promtool tests for the alerts on guests that are Ready, but stuck; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: lasting states fire, and passing ones do not
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="prod", concern="DrainBlocked"}'
        values: '1x20 stale'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="rolling", concern="DrainBlocked"}'
        values: '1x9 stale 1x9'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="dev", concern="ControllersUnavailable"}'
        values: '1x20 stale'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="election", concern="ControllersUnavailable"}'
        values: '1x3 stale'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="dev", concern="ComponentFailing"}'
        values: '1x20 stale'
    alert_rule_test:
      - { eval_time: 4m, alertname: GuestComponentFailing, exp_alerts: [] }
      - eval_time: 6m
        alertname: GuestComponentFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: dev }
            exp_annotations:
              summary: 'DNS, Services, sign-in or logs do not work in guest a/dev.'
              description: Its ComponentsHealthy condition names the component and the cause.
      - { eval_time: 22m, alertname: GuestComponentFailing, exp_alerts: [] }
      - { eval_time: 14m, alertname: GuestDrainBlocked, exp_alerts: [] }
      - eval_time: 16m
        alertname: GuestDrainBlocked
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: prod }
            exp_annotations:
              summary: 'A drain in guest a/prod is blocked.'
              description: Its Stalled condition names the machine, and the PodDisruptionBudget or policy that blocks it.
      - { eval_time: 22m, alertname: GuestDrainBlocked, exp_alerts: [] }
      - { eval_time: 4m, alertname: GuestControllersUnavailable, exp_alerts: [] }
      - eval_time: 6m
        alertname: GuestControllersUnavailable
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: dev }
            exp_annotations:
              summary: 'kube-scheduler or kube-controller-manager of guest a/dev holds no Lease.'
              description: >-
                New Pods are not scheduled, or not created. See the ControllersAvailable condition. The usual cause is
                an admission webhook on Leases that hangs, or a component that crashes.
      - { eval_time: 22m, alertname: GuestControllersUnavailable, exp_alerts: [] }
