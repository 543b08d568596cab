# promtool tests for the alerts on paused VMs; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a storage error fires although KubeVirt keeps retrying, and a short one does not
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_paused{namespace="a", cluster="prod", machine="prod-cp-1", cause="StorageError", warning="IO error at the volume: etcd"}'
        values: '1 stale 1 stale 1 stale 1 stale 1'
      - series: 'guestcluster_operator_machine_paused{namespace="a", cluster="prod", machine="prod-cp-2", cause="StorageError", warning=""}'
        values: '1 stale'
    alert_rule_test:
      - { eval_time: 2m, alertname: GuestMachineStorageError, exp_alerts: [] }
      - { eval_time: 8m, alertname: GuestMachinePaused, exp_alerts: [] }
      - eval_time: 7m
        alertname: GuestMachineStorageError
        exp_alerts:
          - exp_labels: { severity: critical, namespace: a, cluster: prod, machine: prod-cp-1, warning: 'IO error at the volume: etcd' }
            exp_annotations:
              summary: 'Machine a/prod-cp-1 is paused because its storage fails.'
              description: >-
                IO error at the volume: etcd. Repair the storage or free space on it, and the VM resumes by itself.
                The operator does not replace the machine.
  - name: a pause by a user fires after 15 minutes
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_paused{namespace="a", cluster="prod", machine="prod-cp-1", cause="User", warning=""}'
        values: '1x20'
    alert_rule_test:
      - { eval_time: 10m, alertname: GuestMachinePaused, exp_alerts: [] }
      - { eval_time: 20m, alertname: GuestMachineStorageError, exp_alerts: [] }
      - eval_time: 20m
        alertname: GuestMachinePaused
        exp_alerts:
          - exp_labels: { severity: warning, namespace: a, cluster: prod, machine: prod-cp-1 }
            exp_annotations:
              summary: 'A user paused machine a/prod-cp-1.'
              description: 'To resume it, run virtctl unpause vm prod-cp-1 -n a.'
  - name: fires at once for a halted etcd member, and not for a worker
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_stopped{namespace="a", cluster="prod", machine="prod-cp-1", role="control-plane"}'
        values: '_x2 1x5'
      - series: 'guestcluster_operator_machine_stopped{namespace="a", cluster="prod", machine="prod-w-1", role="worker"}'
        values: '1x7'
    alert_rule_test:
      - { eval_time: 1m, alertname: GuestControlPlaneMachineStopped, exp_alerts: [] }
      - eval_time: 2m
        alertname: GuestControlPlaneMachineStopped
        exp_alerts:
          - exp_labels: { severity: critical, namespace: a, cluster: prod, machine: prod-cp-1 }
            exp_annotations:
              summary: 'Control-plane machine a/prod-cp-1 was stopped.'
              description: >-
                A user or the platform halted its VM, and the operator does not start it. Stopping another member can
                cost etcd its quorum. Before you empty another host, run virtctl start prod-cp-1 -n a.
