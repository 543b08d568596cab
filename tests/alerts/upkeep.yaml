# promtool tests for the alerts on guests that do not stay current; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 5m
tests:
  - name: lasting states fire, and passing ones do not
    interval: 5m
    input_series:
      - series: 'guestcluster_operator_rollout_progress{namespace="a", name="prod"}'
        values: '6x40'
      - series: 'guestcluster_operator_rollout_progress{namespace="a", name="advancing"}'
        values: '6x12 10x12 9x12'
      - series: 'guestcluster_operator_rollout_progress{namespace="a", name="window-closed"}'
        values: '6x12 stale _x5 6x20'
      - series: 'guestcluster_operator_machine_draining{namespace="a", cluster="prod", machine="prod-cp-1"}'
        values: '1x20'
      - series: 'guestcluster_operator_machine_draining{namespace="a", cluster="prod", machine="prod-cp-2"}'
        values: '1x6 stale'
      - series: 'guestcluster_operator_fleet_rollout_info{name="standard", phase="Halted"}'
        values: '1x300'
      - series: 'guestcluster_operator_fleet_rollout_info{name="gpu", phase="Blocked"}'
        values: '1x300'
      - series: 'guestcluster_operator_fleet_rollout_info{name="weekly", phase="WaitingForWindow"}'
        values: '1x300'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="g0", concern="AddonsNotReady"}'
        values: '1x300'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="g1", concern="Paused"}'
        values: '1x300'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="g2", concern="RenewalDue"}'
        values: '1x300'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="g3", concern="ImageOld"}'
        values: '1x300'
      - series: 'guestcluster_operator_cluster_concern{namespace="a", name="g4", concern="VersionUnsupported"}'
        values: '1x300'
    alert_rule_test:
      - { eval_time: 115m, alertname: GuestRolloutStuck, exp_alerts: [] }
      - eval_time: 125m
        alertname: GuestRolloutStuck
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: prod }
            exp_annotations:
              summary: 'The rollout of guest a/prod makes no progress.'
              description: No machine has joined or left for two hours. See the UpToDate condition for the cause.
      - { eval_time: 55m, alertname: GuestDrainStuck, exp_alerts: [] }
      - eval_time: 65m
        alertname: GuestDrainStuck
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, cluster: prod, machine: prod-cp-1 }
            exp_annotations:
              summary: 'The removal, eviction or restart of machine a/prod-cp-1 has taken an hour.'
              description: See the Reconciling and Stalled conditions of its guest for what blocks it.
      - { eval_time: 10m, alertname: GuestFleetRolloutHalted, exp_alerts: [] }
      - eval_time: 20m
        alertname: GuestFleetRolloutHalted
        exp_alerts:
          - exp_labels: { severity: warning, name: standard }
            exp_annotations:
              summary: 'GuestClusterRollout standard has halted.'
              description: No further guest is updated. Its Ready condition names the unhealthy guest.
      - { eval_time: 1435m, alertname: GuestFleetRolloutWaiting, exp_alerts: [] }
      - eval_time: 1445m
        alertname: GuestFleetRolloutWaiting
        exp_alerts:
          - exp_labels: { severity: warning, name: gpu, phase: Blocked }
            exp_annotations:
              summary: 'GuestClusterRollout gpu has been in phase Blocked for a day.'
              description: See its Ready condition for the next step.
      - { eval_time: 55m, alertname: GuestAddonsNotReady, exp_alerts: [] }
      - eval_time: 65m
        alertname: GuestAddonsNotReady
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: g0 }
            exp_annotations:
              summary: 'An add-on of guest a/g0 has failed or is unavailable.'
              description: See status.addons for the add-on and its error.
      - { eval_time: 1435m, alertname: GuestPausedTooLong, exp_alerts: [] }
      - eval_time: 1445m
        alertname: GuestPausedTooLong
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: g1 }
            exp_annotations:
              summary: 'Guest a/g1 has been paused for a day.'
              description: Its machines are not repaired and its certificates are not renewed. Set spec.paused to false.
      - { eval_time: 355m, alertname: GuestRenewalOverdue, exp_alerts: [] }
      - eval_time: 365m
        alertname: GuestRenewalOverdue
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: g2 }
            exp_annotations:
              summary: 'The certificate renewal of guest a/g2 is overdue.'
              description: Less than a third of their lifetime remains. See the UpToDate and Paused conditions.
      - { eval_time: 55m, alertname: GuestNodeImageOld, exp_alerts: [] }
      - eval_time: 65m
        alertname: GuestNodeImageOld
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: g3 }
            exp_annotations:
              summary: 'Guest a/g3 runs an old node image.'
              description: It may lack OS fixes. Check the imageRefresh and the rollout of its class, or set spec.rolloutAfter.
      - { eval_time: 55m, alertname: GuestVersionUnsupported, exp_alerts: [] }
      - eval_time: 65m
        alertname: GuestVersionUnsupported
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, name: g4 }
            exp_annotations:
              summary: 'Guest a/g4 runs a Kubernetes version past its end of support.'
              description: See endOfSupport in its class. Raise spec.version, or roll out a revision with a later default.
