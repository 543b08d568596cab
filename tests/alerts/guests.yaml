# promtool tests for guest health alerts; see docs/alerts.md.
rule_files: [../../charts/guestcluster-operator/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: fires when two of three control-plane machines are unscheduled
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-1", role="control-plane", host="host-1", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-2", role="control-plane", host="host-2", instance="operator-1"}'
        values: '1x5 _x25'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-2", role="control-plane", host="", instance="operator-1"}'
        values: '_x6 1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-3", role="control-plane", host="", instance="operator-1"}'
        values: '1x30'
    alert_rule_test:
      - { eval_time: 8m, alertname: GuestControlPlaneDown, exp_alerts: [] }
      - eval_time: 20m
        alertname: GuestControlPlaneDown
        exp_alerts:
          - exp_labels: { severity: critical, namespace: tenant-a, cluster: prod }
            exp_annotations:
              summary: 'At least half of the control plane of guest tenant-a/prod is down.'
              description: >-
                At least half of the control-plane machines of guest tenant-a/prod are unscheduled or on a NotReady
                host, so etcd has lost quorum. Restore the hosts or free capacity. Do not delete the machines: their
                disks hold the etcd data. To locate them, run kubectl guestcluster map -n tenant-a.
  - name: counts a machine on a NotReady host as down
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-1", role="control-plane", host="host-1", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-2", role="control-plane", host="host-2", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-3", role="control-plane", host="host-3", instance="operator-1"}'
        values: '1x30'
      - series: 'kube_node_status_condition{node="host-1", condition="Ready", status="true"}'
        values: '1x30'
      - series: 'kube_node_status_condition{node="host-2", condition="Ready", status="true"}'
        values: '1x5 0x30'
      - series: 'kube_node_status_condition{node="host-3", condition="Ready", status="true"}'
        values: '1x5 0x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: GuestControlPlaneDown
        exp_alerts:
          - exp_labels: { severity: critical, namespace: tenant-a, cluster: prod }
            exp_annotations:
              summary: 'At least half of the control plane of guest tenant-a/prod is down.'
              description: >-
                At least half of the control-plane machines of guest tenant-a/prod are unscheduled or on a NotReady
                host, so etcd has lost quorum. Restore the hosts or free capacity. Do not delete the machines: their
                disks hold the etcd data. To locate them, run kubectl guestcluster map -n tenant-a.
  - name: ignores one of three machines down, reported by two operator replicas
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-1", role="control-plane", host="host-1", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-2", role="control-plane", host="host-2", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-3", role="control-plane", host="", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-1", role="control-plane", host="host-1", instance="operator-2"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-2", role="control-plane", host="host-2", instance="operator-2"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-3", role="control-plane", host="", instance="operator-2"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-general-1", role="worker", host="", instance="operator-1"}'
        values: '1x30'
      - series: 'kube_node_status_condition{node="host-1", condition="Ready", status="true"}'
        values: '1x30'
      - series: 'kube_node_status_condition{node="host-9", condition="Ready", status="true"}'
        values: '0x30'
      - series: 'kube_node_status_condition{node="host-1", condition="DiskPressure", status="true"}'
        values: '0x30'
      - series: 'kube_node_status_condition{node="host-2", condition="Ready", status="false"}'
        values: '0x30'
    alert_rule_test:
      - { eval_time: 20m, alertname: GuestControlPlaneDown, exp_alerts: [] }
  - name: ignores scheduled machines without kube-state-metrics
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-1", role="control-plane", host="host-1", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-2", role="control-plane", host="host-2", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-cp-3", role="control-plane", host="host-3", instance="operator-1"}'
        values: '1x30'
    alert_rule_test:
      - { eval_time: 20m, alertname: GuestControlPlaneDown, exp_alerts: [] }
      - { eval_time: 20m, alertname: GuestMachineDown, exp_alerts: [] }
  - name: fires for an unscheduled machine
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-general-1", role="worker", host="", instance="operator-1"}'
        values: '1x30'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-general-2", role="worker", host="host-1", instance="operator-1"}'
        values: '1x30'
    alert_rule_test:
      - { eval_time: 12m, alertname: GuestMachineDown, exp_alerts: [] }
      - eval_time: 20m
        alertname: GuestMachineDown
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, cluster: prod, machine: prod-general-1 }
            exp_annotations:
              summary: 'Machine prod-general-1 of guest tenant-a/prod is down.'
              description: >-
                Machine prod-general-1 of guest tenant-a/prod is not running on any host, usually for lack of
                capacity. Check the GuestCluster's conditions and kubectl -n tenant-a describe vmi prod-general-1.
  - name: fires for a machine on a dead host
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-general-2", role="worker", host="host-1", instance="operator-1"}'
        values: '1x30'
      - series: 'kube_node_status_condition{node="host-1", condition="Ready", status="true"}'
        values: '0x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: GuestMachineDown
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, cluster: prod, machine: prod-general-2, host: host-1 }
            exp_annotations:
              summary: 'Machine prod-general-2 of guest tenant-a/prod is down.'
              description: >-
                Machine prod-general-2 of guest tenant-a/prod is on host host-1, which is NotReady. Restore the
                host, or confirm that it is powered off and mark it as fenced: kubectl taint node host-1
                node.kubernetes.io/out-of-service=nodeshutdown:NoExecute.
  - name: ignores a machine that moves to another host
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-general-1", role="worker", host="host-1", instance="operator-1"}'
        values: '1x5 _x40'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-general-1", role="worker", host="", instance="operator-1"}'
        values: '_x6 1x3 _x40'
      - series: 'guestcluster_operator_machine_info{tenant="a", namespace="tenant-a", cluster="prod", machine="prod-general-1", role="worker", host="host-2", instance="operator-1"}'
        values: '_x9 1x40'
      - series: 'kube_node_status_condition{node="host-1", condition="Ready", status="true"}'
        values: '1x12 0x30'
      - series: 'kube_node_status_condition{node="host-2", condition="Ready", status="true"}'
        values: '1x40'
      - series: 'kube_node_status_condition{node="host-2", condition="DiskPressure", status="true"}'
        values: '0x40'
      - series: 'kube_node_status_condition{node="host-2", condition="Ready", status="unknown"}'
        values: '0x40'
    alert_rule_test:
      - { eval_time: 8m, alertname: GuestMachineDown, exp_alerts: [] }
      - { eval_time: 25m, alertname: GuestMachineDown, exp_alerts: [] }
      - { eval_time: 40m, alertname: GuestMachineDown, exp_alerts: [] }
  - name: fires once for colocated control-plane machines across operator replicas
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_colocated_control_planes{namespace="tenant-a", name="prod", instance="operator-1"}'
        values: '2x30'
      - series: 'guestcluster_operator_colocated_control_planes{namespace="tenant-a", name="prod", instance="operator-2"}'
        values: '2x30'
    alert_rule_test:
      - { eval_time: 12m, alertname: GuestControlPlanesShareHost, exp_alerts: [] }
      - eval_time: 20m
        alertname: GuestControlPlanesShareHost
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'Control-plane machines of guest tenant-a/prod share a host.'
              description: >-
                2 control-plane machines of guest tenant-a/prod are colocated, so a single host failure can break
                etcd quorum. The operator separates them once another host is feasible. See the PlacementHealthy
                condition for the blocker.
  - name: ignores brief colocation
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_colocated_control_planes{namespace="tenant-a", name="prod", instance="operator-1"}'
        values: '2x8 0x30'
      - series: 'guestcluster_operator_colocated_control_planes{namespace="tenant-a", name="prod", instance="operator-2"}'
        values: '2x8 0x30'
    alert_rule_test:
      - { eval_time: 8m, alertname: GuestControlPlanesShareHost, exp_alerts: [] }
      - { eval_time: 20m, alertname: GuestControlPlanesShareHost, exp_alerts: [] }
  - name: fires once for shared etcd storage, and not when unknown
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_etcd_disks_sharing_storage{namespace="tenant-a", name="prod", instance="operator-1"}'
        values: '2x60'
      - series: 'guestcluster_operator_etcd_disks_sharing_storage{namespace="tenant-a", name="prod", instance="operator-2"}'
        values: '2x60'
      - series: 'guestcluster_operator_etcd_disks_sharing_storage{namespace="tenant-a", name="dev", instance="operator-1"}'
        values: '0x60'
    alert_rule_test:
      - { eval_time: 25m, alertname: GuestEtcdDisksShareStorage, exp_alerts: [] }
      - eval_time: 45m
        alertname: GuestEtcdDisksShareStorage
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'etcd disks of guest tenant-a/prod share a failure domain.'
              description: >-
                2 etcd disks of guest tenant-a/prod are on the same storage host, or in a zone whose loss breaks
                quorum. Disks are not moved automatically. See the StorageSpread condition for the volumes and the
                fix. Do not delete disks manually.
  - name: fires for a missing node image, unless a bake brings it back
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_node_image_missing{namespace="tenant-a", name="prod"}'
        values: '1x60'
      - series: 'guestcluster_operator_node_image_missing{namespace="tenant-a", name="dev"}'
        values: '1x15 stale'
    alert_rule_test:
      - { eval_time: 15m, alertname: GuestNodeImageMissing, exp_alerts: [] }
      - eval_time: 35m
        alertname: GuestNodeImageMissing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'Guest tenant-a/prod has no usable node image.'
              description: >-
                A failed machine of guest tenant-a/prod would not be replaced. See the NodeImageAvailable condition
                for the cause.
  - name: fires when the N+1 check fails
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_survives_host_loss{namespace="tenant-a", name="prod"}'
        values: '0x60'
      - series: 'guestcluster_operator_survives_host_loss{namespace="tenant-a", name="dev"}'
        values: '1x60'
    alert_rule_test:
      - { eval_time: 25m, alertname: GuestClusterHostLossNotSurvived, exp_alerts: [] }
      - eval_time: 45m
        alertname: GuestClusterHostLossNotSurvived
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'Guest tenant-a/prod fails the N+1 capacity check.'
              description: >-
                If a host fails, some machines of guest tenant-a/prod would not fit on the remaining hosts. See the
                CapacityAvailable condition for the hosts, machines and fix: kubectl -n tenant-a describe
                guestcluster prod.
  - name: ignores a passing or unknown N+1 check
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_survives_host_loss{namespace="tenant-a", name="prod"}'
        values: '1x60'
      - series: 'guestcluster_operator_survives_host_loss{namespace="tenant-a", name="dev"}'
        values: '0x10 _x50'
    alert_rule_test:
      - { eval_time: 45m, alertname: GuestClusterHostLossNotSurvived, exp_alerts: [] }
  - name: counts NotReady guests once across operator replicas
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_clusters{ready="True", instance="operator-1"}'
        values: '5x60'
      - series: 'guestcluster_operator_clusters{ready="False", instance="operator-1"}'
        values: '2x60'
      - series: 'guestcluster_operator_clusters{ready="Unknown", instance="operator-1"}'
        values: '1x60'
      - series: 'guestcluster_operator_clusters{ready="True", instance="operator-2"}'
        values: '5x60'
      - series: 'guestcluster_operator_clusters{ready="False", instance="operator-2"}'
        values: '2x60'
      - series: 'guestcluster_operator_clusters{ready="Unknown", instance="operator-2"}'
        values: '1x60'
    alert_rule_test:
      - { eval_time: 25m, alertname: GuestClustersNotReady, exp_alerts: [] }
      - eval_time: 45m
        alertname: GuestClustersNotReady
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: '3 guest clusters are not Ready.'
              description: >-
                At least one GuestCluster was not Ready throughout the last 30 minutes. Run kubectl get
                guestclusters -A and check the conditions of the affected clusters.
  - name: ignores guests that become Ready in time
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_clusters{ready="True", instance="operator-1"}'
        values: '5x60'
      - series: 'guestcluster_operator_clusters{ready="False", instance="operator-1"}'
        values: '1x12 0x48'
      - series: 'guestcluster_operator_clusters{ready="Unknown", instance="operator-1"}'
        values: '0x60'
    alert_rule_test:
      - { eval_time: 12m, alertname: GuestClustersNotReady, exp_alerts: [] }
      - { eval_time: 45m, alertname: GuestClustersNotReady, exp_alerts: [] }
  - name: a hibernated guest counts only when it must resume
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_clusters{ready="False"}'
        values: '1x120'
      - series: 'guestcluster_operator_resume_by_seconds{namespace="tenant-a", name="prod"}'
        values: '608400x120'
    alert_rule_test:
      - { eval_time: 45m, alertname: GuestClustersNotReady, exp_alerts: [] }
      - { eval_time: 45m, alertname: GuestMustResume, exp_alerts: [] }
      - eval_time: 90m
        alertname: GuestMustResume
        exp_alerts:
          - exp_labels: { severity: warning, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'Hibernated guest tenant-a/prod must resume within a week.'
              description: >-
                Certificates are renewed only while a guest runs. Before the time in status.resumeBy, set
                spec.hibernated of guest tenant-a/prod to false and wait for the UpToDate condition.
  - name: fires for an unrenewed certificate that expires within two days
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_certificates_expire_seconds{namespace="tenant-a", name="prod"}'
        values: '345600x4320'
    alert_rule_test:
      - { eval_time: 47h, alertname: GuestCertificatesNotRenewed, exp_alerts: [] }
      - eval_time: 60h
        alertname: GuestCertificatesNotRenewed
        exp_alerts:
          - exp_labels: { severity: critical, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'Certificates of guest tenant-a/prod are not being renewed.'
              description: >-
                A control-plane certificate of guest tenant-a/prod expires in 1d 12h 0m 0s. The rollout that renews
                it is blocked: see the UpToDate condition. Paused guests (spec.paused) and machines under manual
                control are not renewed.
  - name: fires for an expired short-lived certificate
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_certificates_expire_seconds{namespace="tenant-a", name="prod"}'
        values: '3600x200'
    alert_rule_test:
      - { eval_time: 50m, alertname: GuestCertificatesNotRenewed, exp_alerts: [] }
      - { eval_time: 70m, alertname: GuestCertificatesNotRenewed, exp_alerts: [] }
      - eval_time: 100m
        alertname: GuestCertificatesNotRenewed
        exp_alerts:
          - exp_labels: { severity: critical, namespace: tenant-a, name: prod }
            exp_annotations:
              summary: 'Certificates of guest tenant-a/prod are not being renewed.'
              description: >-
                A control-plane certificate of guest tenant-a/prod has expired. The rollout that renews it is
                blocked: see the UpToDate condition. Paused guests (spec.paused) and machines under manual control
                are not renewed.
  - name: ignores distant expiry and renewed short-lived certificates
    interval: 1m
    input_series:
      - series: 'guestcluster_operator_certificates_expire_seconds{namespace="tenant-a", name="prod"}'
        values: '7776000x4320'
      - series: 'guestcluster_operator_certificates_expire_seconds{namespace="tenant-a", name="dev"}'
        values: '86400x960 144000x960 201600x960 259200x960 316800x960'
    alert_rule_test:
      - { eval_time: 10h, alertname: GuestCertificatesNotRenewed, exp_alerts: [] }
      - { eval_time: 50h, alertname: GuestCertificatesNotRenewed, exp_alerts: [] }
      - { eval_time: 60h, alertname: GuestCertificatesNotRenewed, exp_alerts: [] }
      - { eval_time: 70h, alertname: GuestCertificatesNotRenewed, exp_alerts: [] }
