# promtool tests for backup alerts; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: GuestBackupUnhealthy fires unless a retry succeeds
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_backup_healthy{namespace="tenant-a", name="prod", instance="operator-1"}'
        values: '0x20 1x70 0x90'
    alert_rule_test:
      - { eval_time: 20m, alertname: GuestBackupUnhealthy, exp_alerts: [] }
      - { eval_time: 90m, alertname: GuestBackupUnhealthy, exp_alerts: [] }
      - eval_time: 170m
        alertname: GuestBackupUnhealthy
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'Backups or rehearsals of guest tenant-a/prod are failing or overdue.'
              description: 'For the cause, see the BackupHealthy condition in kubectl -n tenant-a describe guestcluster prod.'
  - name: GuestBackupRehearsalFailed fires unless a retry succeeds
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_backup_rehearsal_failed{namespace="tenant-a", name="prod", instance="operator-1"}'
        values: '1x20 0x70 1x90'
    alert_rule_test:
      - { eval_time: 20m, alertname: GuestBackupRehearsalFailed, exp_alerts: [] }
      - { eval_time: 90m, alertname: GuestBackupRehearsalFailed, exp_alerts: [] }
      - eval_time: 170m
        alertname: GuestBackupRehearsalFailed
        exp_alerts:
          - exp_labels: { severity: critical, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'The newest backup of guest tenant-a/prod failed its rehearsal.'
              description: 'For the cause, see the BackupHealthy condition in kubectl -n tenant-a describe guestcluster prod.'
