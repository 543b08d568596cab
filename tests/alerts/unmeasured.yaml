# promtool tests for all alerts without input metrics; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: no alert fires without metrics
    interval: 1m
    input_series:
      - series: 'up{job="other"}'
        values: '1x60'
    alert_rule_test:
      - { eval_time: 60m, alertname: GuestControlPlaneCPUDelayed, exp_alerts: [] }
      - { eval_time: 60m, alertname: VirtualMachineCPUDelayed, exp_alerts: [] }
      - { eval_time: 60m, alertname: HostCPUPressure, exp_alerts: [] }
      - { eval_time: 60m, alertname: VirtualMachineCPUPressure, exp_alerts: [] }
      - { eval_time: 60m, alertname: HostMemoryPressure, exp_alerts: [] }
      - { eval_time: 60m, alertname: VirtualMachineMemoryPressure, exp_alerts: [] }
      - { eval_time: 60m, alertname: HostDiskPressure, exp_alerts: [] }
      - { eval_time: 60m, alertname: VirtualMachineDiskPressure, exp_alerts: [] }
      - { eval_time: 60m, alertname: EtcdSyncSlow, exp_alerts: [] }
      - { eval_time: 60m, alertname: EtcdCommitSlow, exp_alerts: [] }
      - { eval_time: 60m, alertname: EtcdLeaderChanges, exp_alerts: [] }
      - { eval_time: 60m, alertname: EtcdWithoutLeader, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestControlPlaneDown, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestMachineDown, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestControlPlanesShareHost, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestClusterHostLossNotSurvived, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestClustersNotReady, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestCertificatesNotRenewed, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestMustResume, exp_alerts: [] }
      - { eval_time: 60m, alertname: HostMaintenanceStuck, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestClusterOperatorGone, exp_alerts: [] }
      - { eval_time: 60m, alertname: GuestClusterOperatorFails, exp_alerts: [] }
