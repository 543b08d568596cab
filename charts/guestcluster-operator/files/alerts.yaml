# Alerts on host resource contention and guest health; see docs/alerts.md. The chart wraps this file
# in a PrometheusRule. It also works directly in Prometheus rule_files.
groups:
  # The rate of a seconds counter is a fraction of time: 0.05 means 5%. Rates are taken per series, so
  # counter resets and live migrations cause no spikes.
  - name: guestcluster-cpu
    rules:
      # vCPUs on dedicated CPUs should almost never wait.
      - alert: GuestControlPlaneCPUDelayed
        expr: |
          max by (namespace, name, node) (
            rate(kubevirt_vmi_vcpu_delay_seconds_total{kubernetes_vmi_label_guestcluster_dev_role="control-plane", kubernetes_vmi_label_guestcluster_dev_cpu!="shared"}[5m])
          ) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Control-plane machine {{ $labels.namespace }}/{{ $labels.name }} has CPU contention on host {{ $labels.node }}.'
          description: >-
            A vCPU of {{ $labels.namespace }}/{{ $labels.name }} waited for a host CPU
            {{ $value | humanizePercentage }} of the time. Other processes are using its CPUs. On host
            {{ $labels.node }}, check that the kubelet's cpuManagerPolicy is static and that daemons and interrupts
            are confined to reservedSystemCPUs. Until then, drain the host with a HostMaintenance or kubectl drain.
      - alert: VirtualMachineCPUDelayed
        expr: |
          max by (namespace, name, node) (
            rate(kubevirt_vmi_vcpu_delay_seconds_total{kubernetes_vmi_label_guestcluster_dev_role!="control-plane"}[5m])
            or
            rate(kubevirt_vmi_vcpu_delay_seconds_total{kubernetes_vmi_label_guestcluster_dev_cpu="shared"}[5m])
          ) > 0.2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'VM {{ $labels.namespace }}/{{ $labels.name }} has high CPU steal on host {{ $labels.node }}.'
          description: >-
            A vCPU of {{ $labels.namespace }}/{{ $labels.name }} waited for a host CPU
            {{ $value | humanizePercentage }} of the time. Host {{ $labels.node }} is overcommitted, or the VM's CPU
            limit is below its vCPU count. Move VMs off the host, lower KubeVirt's cpuAllocationRatio, or give
            latency-sensitive VMs dedicated CPUs.
      - alert: HostCPUPressure
        expr: |
          max by (node, instance) (
            rate(container_pressure_cpu_waiting_seconds_total{id="/"}[5m])
          ) > 0.6
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Host {{ or $labels.node $labels.instance }} is under CPU pressure.'
          description: >-
            Tasks on host {{ or $labels.node $labels.instance }} waited for a CPU {{ $value | humanizePercentage }}
            of the time. Pods there use more CPU than they request. Look for overcommitted VMs (KubeVirt's
            cpuAllocationRatio) and Pods without limits, and move some to another host.
      - alert: VirtualMachineCPUPressure
        expr: |
          max by (namespace, pod, node, instance) (
            rate(container_pressure_cpu_waiting_seconds_total{container="compute", pod=~"virt-launcher-.+"}[5m])
          ) > 0.3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The VM in Pod {{ $labels.namespace }}/{{ $labels.pod }} is under CPU pressure on host {{ or $labels.node $labels.instance }}.'
          description: >-
            A vCPU or emulator thread of this VM waited for a CPU {{ $value | humanizePercentage }} of the time. If
            the vCPUs are not delayed, set isolateEmulatorThread. Otherwise host
            {{ or $labels.node $labels.instance }} is overcommitted: move VMs off it.

  - name: guestcluster-memory
    rules:
      - alert: HostMemoryPressure
        expr: |
          max by (node, instance) (
            rate(container_pressure_memory_waiting_seconds_total{id="/"}[5m])
          ) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Host {{ or $labels.node $labels.instance }} is under memory pressure.'
          description: >-
            Tasks on host {{ or $labels.node $labels.instance }} waited for memory reclaim or swap
            {{ $value | humanizePercentage }} of the time. OOM kills or evictions may follow. Look for overcommitted
            VMs (KubeVirt's memoryOvercommit, overcommitGuestOverhead), move VMs off the host, and raise
            systemReserved.
      - alert: VirtualMachineMemoryPressure
        expr: |
          max by (namespace, pod, node, instance) (
            rate(container_pressure_memory_waiting_seconds_total{container="compute", pod=~"virt-launcher-.+"}[5m])
          ) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The VM in Pod {{ $labels.namespace }}/{{ $labels.pod }} is under memory pressure on host {{ or $labels.node $labels.instance }}.'
          description: >-
            A thread of this VM waited for memory {{ $value | humanizePercentage }} of the time. If host
            {{ or $labels.node $labels.instance }} is also under memory pressure, move VMs off it. Otherwise the Pod
            is at its memory limit and may be OOM-killed: raise KubeVirt's additionalGuestMemoryOverheadRatio.

  - name: guestcluster-disk
    rules:
      - alert: HostDiskPressure
        expr: |
          max by (node, instance) (
            rate(container_pressure_io_stalled_seconds_total{id="/"}[5m])
          ) > 0.2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Host {{ or $labels.node $labels.instance }} is under I/O pressure.'
          description: >-
            All non-idle tasks on host {{ or $labels.node $labels.instance }} stalled on I/O
            {{ $value | humanizePercentage }} of the time. Find the heaviest writer
            (container_fs_writes_bytes_total, kubevirt_vmi_storage_write_traffic_bytes_total) and move it, or put
            etcd disks on a separate StorageClass.
      - alert: VirtualMachineDiskPressure
        expr: |
          max by (namespace, pod, node, instance) (
            rate(container_pressure_io_stalled_seconds_total{container="compute", pod=~"virt-launcher-.+"}[5m])
          ) > 0.5
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'The VM in Pod {{ $labels.namespace }}/{{ $labels.pod }} is under I/O pressure on host {{ or $labels.node $labels.instance }}.'
          description: >-
            All non-idle threads of this VM stalled on I/O {{ $value | humanizePercentage }} of the time. If other
            VMs on the same host or StorageClass also stall, the storage is overloaded: move some of them. Otherwise
            give this VM a faster StorageClass.

  - name: guestcluster-etcd
    rules:
      - alert: GuestEtcdAlarm
        expr: |
          max by (namespace, name, alarm) (guestcluster_operator_etcd_alarm) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'etcd of guest {{ $labels.namespace }}/{{ $labels.name }} has a {{ $labels.alarm }} alarm.'
          description: The guest rejects writes. See its EtcdHealthy condition for the fix.
      - alert: GuestEtcdNearlyFull
        expr: |
          max by (namespace, name) (
            guestcluster_operator_etcd_db_size_bytes / guestcluster_operator_etcd_db_quota_bytes
          ) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'etcd of guest {{ $labels.namespace }}/{{ $labels.name }} uses {{ $value | humanizePercentage }} of its quota.'
          description: Delete objects in the guest, or raise quota-backend-bytes in spec.controlPlane.etcd.extraArgs.

  # The etcd alerts accept etcd's own series, from an agent in the guest, and the operator's. Only the
  # operator's name the host. last_over_time bridges one failed reading, with its timeouts.
  - name: guestcluster-latency
    rules:
      # One series, even while the operator's replicas disagree about a machine that moves.
      - record: guestcluster:machine:host
        expr: |
          topk by (namespace, cluster, machine) (1,
            max by (namespace, cluster, machine, host) (guestcluster_operator_machine_info)
          )
      - record: guestcluster:machine:waiting
        labels:
          resource: steal
        expr: |
          guestcluster:machine:host * on (namespace, machine) group_left ()
            max by (namespace, machine) (
              label_replace(rate(kubevirt_vmi_vcpu_delay_seconds_total[5m]), "machine", "$1", "name", "(.+)")
            )
      - record: guestcluster:machine:waiting
        labels:
          resource: cpu
        expr: |
          guestcluster:machine:host * on (host) group_left ()
            max by (host) (
              label_replace(rate(container_pressure_cpu_waiting_seconds_total{id="/", node!=""}[5m]), "host", "$1", "node", "(.+)")
            )
      - record: guestcluster:machine:waiting
        labels:
          resource: memory
        expr: |
          guestcluster:machine:host * on (host) group_left ()
            max by (host) (
              label_replace(rate(container_pressure_memory_waiting_seconds_total{id="/", node!=""}[5m]), "host", "$1", "node", "(.+)")
            )
      - record: guestcluster:machine:waiting
        labels:
          resource: io
        expr: |
          guestcluster:machine:host * on (host) group_left ()
            max by (host) (
              label_replace(rate(container_pressure_io_waiting_seconds_total{id="/", node!=""}[5m]), "host", "$1", "node", "(.+)")
            )
      - alert: EtcdSyncSlow
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))
          ) > 0.1
          or
          max by (namespace, cluster, machine) (last_over_time(guestcluster_operator_etcd_wal_fsync_p99_seconds[8m]))
            * on (namespace, cluster, machine) group_left (host) guestcluster:machine:host > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'etcd member {{ or $labels.machine $labels.instance }} of {{ or $labels.cluster $labels.job }} has slow WAL fsyncs{{ with $labels.host }} on host {{ . }}{{ end }}.'
          description: >-
            The 99th percentile WAL fsync latency of etcd member {{ or $labels.machine $labels.instance }} of
            {{ or $labels.cluster $labels.job }} is {{ $value | humanizeDuration }}. The target is 10ms; about 1s
            causes leader elections. Give the control plane an etcdDisk on a dedicated StorageClass, and check its
            host for I/O pressure.
            {{- range printf "guestcluster:machine:waiting{namespace=%q, machine=%q}" $labels.namespace $labels.machine | query | sortByLabel "resource" }}
            Host {{ .Labels.resource }}{{ if ne .Labels.resource "steal" }} pressure{{ end }}: {{ .Value | humanizePercentage }}.{{ end }}
      - alert: EtcdCommitSlow
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, job, instance, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket[5m]))
          ) > 0.25
          or
          max by (namespace, cluster, machine) (last_over_time(guestcluster_operator_etcd_backend_commit_p99_seconds[8m]))
            * on (namespace, cluster, machine) group_left (host) guestcluster:machine:host > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'etcd member {{ or $labels.machine $labels.instance }} of {{ or $labels.cluster $labels.job }} has slow commits{{ with $labels.host }} on host {{ . }}{{ end }}.'
          description: >-
            The 99th percentile commit latency of etcd member {{ or $labels.machine $labels.instance }} of
            {{ or $labels.cluster $labels.job }} is {{ $value | humanizeDuration }}. The target is 25ms. Check its
            host for I/O pressure and its VM for CPU steal.
            {{- range printf "guestcluster:machine:waiting{namespace=%q, machine=%q}" $labels.namespace $labels.machine | query | sortByLabel "resource" }}
            Host {{ .Labels.resource }}{{ if ne .Labels.resource "steal" }} pressure{{ end }}: {{ .Value | humanizePercentage }}.{{ end }}
      # The bound of a bucket, because a reading has too few samples to interpolate.
      - alert: EtcdPeersSlow
        expr: |
          max by (namespace, cluster, machine) (last_over_time(guestcluster_operator_etcd_peer_round_trip_p99_seconds[8m]))
            * on (namespace, cluster, machine) group_left (host) guestcluster:machine:host > 0.2048
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'etcd member {{ $labels.machine }} of {{ $labels.cluster }} reaches its peers slowly from host {{ $labels.host }}.'
          description: >-
            A round trip to a quorum takes {{ $value | humanizeDuration }}, and the target is 50ms. Check the
            host's network and the VM's CPU steal.
            {{- range printf "guestcluster:machine:waiting{namespace=%q, machine=%q}" $labels.namespace $labels.machine | query | sortByLabel "resource" }}
            Host {{ .Labels.resource }}{{ if ne .Labels.resource "steal" }} pressure{{ end }}: {{ .Value | humanizePercentage }}.{{ end }}
      # Rolling a three-member control plane causes fewer changes than this.
      - alert: EtcdLeaderChanges
        expr: |
          max by (namespace, cluster, job) (
            increase(etcd_server_leader_changes_seen_total[30m])
          ) >= 4
          or on (namespace, cluster)
          max by (namespace, cluster) (increase(guestcluster_operator_etcd_leader_changes_seen[30m])) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The etcd cluster of {{ or $labels.cluster $labels.job }} has frequent leader changes.'
          description: >-
            The etcd cluster of {{ or $labels.cluster $labels.job }} had {{ $value | humanize }} leader changes in
            30 minutes. Check for CPU and disk alerts on its control-plane machines and their hosts, then check the
            network between them.
            {{- range printf "max by (machine, host) (guestcluster_operator_machine_info{namespace=%q, cluster=%q, role='control-plane', host!=''})" $labels.namespace $labels.cluster | query | sortByLabel "machine" }}
            {{ .Labels.machine }} is on host {{ .Labels.host }}.{{ end }}
      # A probe that met an election stands for about a minute.
      - alert: EtcdWithoutLeader
        expr: |
          min by (namespace, cluster, job, instance) (etcd_server_has_leader) == 0
          or
          max by (namespace, cluster, machine) (
            max_over_time(guestcluster_operator_etcd_has_leader[1m]) and guestcluster_operator_etcd_has_leader
          ) * on (namespace, cluster, machine) group_left (host) guestcluster:machine:host == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'etcd member {{ or $labels.machine $labels.instance }} of {{ or $labels.cluster $labels.job }} has no leader{{ with $labels.host }} on host {{ . }}{{ end }}.'
          description: >-
            etcd member {{ or $labels.machine $labels.instance }} of {{ or $labels.cluster $labels.job }} has no
            leader and cannot serve writes. If all members report this, quorum is lost: restore the control-plane
            hosts (see kubectl guestcluster map) and do not delete any machine. If only this member does, it is
            partitioned: check its host's network.
      # Probes reach the API servers in turn, so one slow server shows only in the average.
      - alert: GuestAPISlow
        expr: max by (namespace, name) (avg_over_time(guestcluster_operator_guest_api_latency_seconds[10m])) > 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The API of guest {{ $labels.namespace }}/{{ $labels.name }} is slow.'
          description: >-
            A health check takes {{ $value | humanizeDuration }} on average. Check etcd's latency, then the
            pressure on the control-plane Nodes.
            {{- range printf "max by (machine, host) (guestcluster_operator_machine_info{namespace=%q, cluster=%q, role='control-plane', host!=''})" $labels.namespace $labels.name | query | sortByLabel "machine" }}
            {{ .Labels.machine }} is on host {{ .Labels.host }}.{{ end }}
      - alert: GuestNodePressure
        expr: |
          max by (namespace, cluster, machine, resource) (
            last_over_time(guestcluster_operator_node_pressure_ratio{resource="cpu"}[8m]) > 0.6
            or last_over_time(guestcluster_operator_node_pressure_ratio{resource="memory"}[8m]) > 0.1
            or last_over_time(guestcluster_operator_node_pressure_ratio{resource="io"}[8m]) > 0.5
          ) * on (namespace, cluster, machine) group_left (host) guestcluster:machine:host
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.machine }} of guest {{ $labels.namespace }}/{{ $labels.cluster }} is under {{ $labels.resource }} pressure on host {{ $labels.host }}.'
          description: >-
            Its tasks waited {{ $value | humanizePercentage }} of the time. If the host has steal time or pressure
            too, move VMs off it. Otherwise the guest's own Pods need more than the machine or their limits allow.
            {{- range printf "guestcluster:machine:waiting{namespace=%q, machine=%q}" $labels.namespace $labels.machine | query | sortByLabel "resource" }}
            Host {{ .Labels.resource }}{{ if ne .Labels.resource "steal" }} pressure{{ end }}: {{ .Value | humanizePercentage }}.{{ end }}

  - name: guestcluster-guests
    rules:
      # Host readiness comes from kube-state-metrics. Without it, machines on a dead host count as up.
      - alert: GuestControlPlaneDown
        expr: |
          2 * count by (namespace, cluster) (
            max by (namespace, cluster, machine) (
              guestcluster_operator_machine_info{role="control-plane", host=""}
              or
              guestcluster_operator_machine_info{role="control-plane"}
                and on (host) label_replace(kube_node_status_condition{condition="Ready", status="true"} == 0, "host", "$1", "node", "(.+)")
            )
          )
          >=
          count by (namespace, cluster) (
            max by (namespace, cluster, machine) (guestcluster_operator_machine_info{role="control-plane"})
          )
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'At least half of the control plane of guest {{ $labels.namespace }}/{{ $labels.cluster }} is down.'
          description: >-
            At least half of the control-plane machines of guest {{ $labels.namespace }}/{{ $labels.cluster }} are
            unscheduled or on a NotReady host, so etcd has lost quorum. Restore the hosts or free capacity. Do not
            delete the machines: their disks hold the etcd data. To locate them, run kubectl guestcluster map -n
            {{ $labels.namespace }}.
      - alert: GuestMachineDown
        expr: |
          max by (namespace, cluster, machine, host) (
            guestcluster_operator_machine_info{host=""}
            or
            guestcluster_operator_machine_info
              and on (host) label_replace(kube_node_status_condition{condition="Ready", status="true"} == 0, "host", "$1", "node", "(.+)")
          ) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Machine {{ $labels.machine }} of guest {{ $labels.namespace }}/{{ $labels.cluster }} is down.'
          description: >-
            {{ if $labels.host -}}
            Machine {{ $labels.machine }} of guest {{ $labels.namespace }}/{{ $labels.cluster }} is on host
            {{ $labels.host }}, which is NotReady. Restore the host, or confirm that it is powered off and mark it
            as fenced: kubectl taint node {{ $labels.host }}
            node.kubernetes.io/out-of-service=nodeshutdown:NoExecute.
            {{- else -}}
            Machine {{ $labels.machine }} of guest {{ $labels.namespace }}/{{ $labels.cluster }} is not running on
            any host, usually for lack of capacity. Check the GuestCluster's conditions and kubectl -n
            {{ $labels.namespace }} describe vmi {{ $labels.machine }}.
            {{- end }}
      # Fires before remediation deletes the machine. The context is in an annotation, because a
      # changing label would restart the alert.
      - alert: GuestNodeNotReady
        expr: max by (namespace, cluster, machine) (guestcluster_operator_node_not_ready)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.machine }} of guest {{ $labels.namespace }}/{{ $labels.cluster }} is NotReady.'
          description: >-
            {{ with printf "guestcluster_operator_node_not_ready{namespace=%q, machine=%q}" $labels.namespace $labels.machine | query -}}
            {{ with (first .).Labels -}}
            VMI: {{ or .vmi_phase "none" }}.
            Host: {{ if .host }}{{ .host }} ({{ .host_state }}){{ else }}none{{ end }}.
            PVCs: {{ or .pvcs "none" }}.
            Last migration: {{ or .last_migration "none" }}.
            {{ with .warning }}Warning: {{ . }}. {{ end }}{{ end }}{{ end -}}
            Run kubectl guestcluster describe -n {{ $labels.namespace }} {{ $labels.cluster }}.
      # KubeVirt keeps resuming the VM to retry, so the series has gaps.
      - alert: GuestMachineStorageError
        expr: |
          max by (namespace, cluster, machine, warning) (
            max_over_time(guestcluster_operator_machine_paused{cause="StorageError"}[2m])
          )
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: 'Machine {{ $labels.namespace }}/{{ $labels.machine }} is paused because its storage fails.'
          description: >-
            {{ or $labels.warning "KubeVirt paused the VM after an I/O error" }}. Repair the storage or free space on
            it, and the VM resumes by itself. The operator does not replace the machine.
      - alert: GuestMachinePaused
        expr: max by (namespace, cluster, machine) (guestcluster_operator_machine_paused{cause="User"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'A user paused machine {{ $labels.namespace }}/{{ $labels.machine }}.'
          description: 'To resume it, run virtctl unpause vm {{ $labels.machine }} -n {{ $labels.namespace }}.'
      # No delay: a platform that halts VMs to empty a host goes on to the next host within minutes.
      - alert: GuestControlPlaneMachineStopped
        expr: max by (namespace, cluster, machine) (guestcluster_operator_machine_stopped{role="control-plane"})
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'Control-plane machine {{ $labels.namespace }}/{{ $labels.machine }} was stopped.'
          description: >-
            A user or the platform halted its VM, and the operator does not start it. Stopping another member can
            cost etcd its quorum. Before you empty another host, run virtctl start {{ $labels.machine }} -n
            {{ $labels.namespace }}.
      - alert: GuestControllersUnavailable
        expr: max by (namespace, name) (guestcluster_operator_cluster_concern{concern="ControllersUnavailable"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'kube-scheduler or kube-controller-manager of guest {{ $labels.namespace }}/{{ $labels.name }} holds no Lease.'
          description: >-
            New Pods are not scheduled, or not created. See the ControllersAvailable condition. The usual cause is
            an admission webhook on Leases that hangs, or a component that crashes.
      - alert: GuestComponentFailing
        expr: max by (namespace, name) (guestcluster_operator_cluster_concern{concern="ComponentFailing"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'DNS, Services, sign-in or logs do not work in guest {{ $labels.namespace }}/{{ $labels.name }}.'
          description: Its ComponentsHealthy condition names the component and the cause.
      - alert: GuestControlPlanesShareHost
        expr: |
          max by (namespace, name) (guestcluster_operator_colocated_control_planes) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Control-plane machines of guest {{ $labels.namespace }}/{{ $labels.name }} share a host.'
          description: >-
            {{ $value }} control-plane machines of guest {{ $labels.namespace }}/{{ $labels.name }} are colocated,
            so a single host failure can break etcd quorum. The operator separates them once another host is
            feasible. See the PlacementHealthy condition for the blocker.
      - alert: GuestEtcdDisksShareStorage
        expr: |
          max by (namespace, name) (guestcluster_operator_etcd_disks_sharing_storage) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'etcd disks of guest {{ $labels.namespace }}/{{ $labels.name }} share a failure domain.'
          description: >-
            {{ $value }} etcd disks of guest {{ $labels.namespace }}/{{ $labels.name }} are on the same storage
            host, or in a zone whose loss breaks quorum. Disks are not moved automatically. See the StorageSpread
            condition for the volumes and the fix. Do not delete disks manually.
      - alert: GuestNodeImageMissing
        expr: |
          max by (namespace, name) (guestcluster_operator_node_image_missing) == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'Guest {{ $labels.namespace }}/{{ $labels.name }} has no usable node image.'
          description: >-
            A failed machine of guest {{ $labels.namespace }}/{{ $labels.name }} would not be replaced. See the
            NodeImageAvailable condition for the cause.
      - alert: GuestClusterHostLossNotSurvived
        expr: |
          min by (namespace, name) (guestcluster_operator_survives_host_loss) == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'Guest {{ $labels.namespace }}/{{ $labels.name }} fails the N+1 capacity check.'
          description: >-
            If a host fails, some machines of guest {{ $labels.namespace }}/{{ $labels.name }} would not fit on the
            remaining hosts. See the CapacityAvailable condition for the hosts, machines and fix: kubectl -n
            {{ $labels.namespace }} describe guestcluster {{ $labels.name }}.
      - alert: GuestClustersNotReady
        expr: |
          sum(max by (ready) (guestcluster_operator_clusters{ready!="True"}))
            - (count(max by (namespace, name) (guestcluster_operator_resume_by_seconds)) or vector(0)) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} guest clusters are not Ready.'
          description: >-
            At least one GuestCluster was not Ready throughout the last 30 minutes. Run kubectl get guestclusters -A
            and check the conditions of the affected clusters.
      # Certificates are renewed with a third of their lifetime left. The offset comparison skips
      # short-lived certificates that are being renewed; those alert only once expired.
      - alert: GuestCertificatesNotRenewed
        expr: |
          min by (namespace, name) (guestcluster_operator_certificates_expire_seconds) - time() < 2 * 86400
            and
          min by (namespace, name) (guestcluster_operator_certificates_expire_seconds)
            == min by (namespace, name) (guestcluster_operator_certificates_expire_seconds offset 2d)
            or
          min by (namespace, name) (guestcluster_operator_certificates_expire_seconds) - time() < 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: 'Certificates of guest {{ $labels.namespace }}/{{ $labels.name }} are not being renewed.'
          description: >-
            A control-plane certificate of guest {{ $labels.namespace }}/{{ $labels.name }}
            {{ if lt $value 0.0 }}has expired{{ else }}expires in {{ $value | humanizeDuration }}{{ end }}. The
            rollout that renews it is blocked: see the UpToDate condition. Paused guests (spec.paused) and machines
            under manual control are not renewed.
      - alert: GuestMustResume
        expr: min by (namespace, name) (guestcluster_operator_resume_by_seconds) - time() < 7 * 86400
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Hibernated guest {{ $labels.namespace }}/{{ $labels.name }} must resume within a week.'
          description: >-
            Certificates are renewed only while a guest runs. Before the time in status.resumeBy, set
            spec.hibernated of guest {{ $labels.namespace }}/{{ $labels.name }} to false and wait for the UpToDate condition.

  # A guest that waits for its maintenance window has neither rollout_progress nor RenewalDue.
  - name: guestcluster-upkeep
    rules:
      - alert: GuestRolloutStuck
        expr: |
          max by (namespace, name) (guestcluster_operator_rollout_progress)
            unless
          max by (namespace, name) (changes(guestcluster_operator_rollout_progress[10m])) > 0
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: 'The rollout of guest {{ $labels.namespace }}/{{ $labels.name }} makes no progress.'
          description: No machine has joined or left for two hours. See the UpToDate condition for the cause.
      - alert: GuestDrainStuck
        expr: max by (namespace, cluster, machine) (guestcluster_operator_machine_draining)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The removal, eviction or restart of machine {{ $labels.namespace }}/{{ $labels.machine }} has taken an hour.'
          description: See the Reconciling and Stalled conditions of its guest for what blocks it.
      - alert: GuestDrainBlocked
        expr: max by (namespace, name) (guestcluster_operator_cluster_concern{concern="DrainBlocked"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'A drain in guest {{ $labels.namespace }}/{{ $labels.name }} is blocked.'
          description: Its Stalled condition names the machine, and the PodDisruptionBudget or policy that blocks it.
      - alert: GuestFleetRolloutHalted
        expr: max by (name) (guestcluster_operator_fleet_rollout_info{phase="Halted"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'GuestClusterRollout {{ $labels.name }} has halted.'
          description: No further guest is updated. Its Ready condition names the unhealthy guest.
      - alert: GuestFleetRolloutWaiting
        expr: max by (name, phase) (guestcluster_operator_fleet_rollout_info{phase=~"Blocked|Paused|WaitingForClass|WaitingForInfrastructure"})
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: 'GuestClusterRollout {{ $labels.name }} has been in phase {{ $labels.phase }} for a day.'
          description: See its Ready condition for the next step.
      - alert: GuestAddonsNotReady
        expr: max by (namespace, name) (guestcluster_operator_cluster_concern{concern="AddonsNotReady"})
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'An add-on of guest {{ $labels.namespace }}/{{ $labels.name }} has failed or is unavailable.'
          description: See status.addons for the add-on and its error.
      - alert: GuestPausedTooLong
        expr: max by (namespace, name) (guestcluster_operator_cluster_concern{concern="Paused"})
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: 'Guest {{ $labels.namespace }}/{{ $labels.name }} has been paused for a day.'
          description: Its machines are not repaired and its certificates are not renewed. Set spec.paused to false.
      - alert: GuestRenewalOverdue
        expr: max by (namespace, name) (guestcluster_operator_cluster_concern{concern="RenewalDue"})
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: 'The certificate renewal of guest {{ $labels.namespace }}/{{ $labels.name }} is overdue.'
          description: Less than a third of their lifetime remains. See the UpToDate and Paused conditions.
      - alert: GuestNodeImageOld
        expr: max by (namespace, name) (guestcluster_operator_cluster_concern{concern="ImageOld"})
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Guest {{ $labels.namespace }}/{{ $labels.name }} runs an old node image.'
          description: It may lack OS fixes. Check the imageRefresh and the rollout of its class, or set spec.rolloutAfter.
      - alert: GuestVersionUnsupported
        expr: max by (namespace, name) (guestcluster_operator_cluster_concern{concern="VersionUnsupported"})
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Guest {{ $labels.namespace }}/{{ $labels.name }} runs a Kubernetes version past its end of support.'
          description: See endOfSupport in its class. Raise spec.version, or roll out a revision with a later default.

  - name: guestcluster-backups
    rules:
      - alert: GuestBackupUnhealthy
        expr: max by (namespace, name) (guestcluster_operator_backup_healthy) == 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Backups or rehearsals of guest {{ $labels.namespace }}/{{ $labels.name }} are failing or overdue.'
          description: 'For the cause, see the BackupHealthy condition in kubectl -n {{ $labels.namespace }} describe guestcluster {{ $labels.name }}.'
      - alert: GuestBackupRehearsalFailed
        expr: max by (namespace, name) (guestcluster_operator_backup_rehearsal_failed) == 1
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: 'The newest backup of guest {{ $labels.namespace }}/{{ $labels.name }} failed its rehearsal.'
          description: 'For the cause, see the BackupHealthy condition in kubectl -n {{ $labels.namespace }} describe guestcluster {{ $labels.name }}.'

  - name: guestcluster-operator
    rules:
      - alert: HostMaintenanceStuck
        expr: |
          max by (host, name) (guestcluster_operator_maintenance_machines_left) > 0
            and
          max by (host, name) (guestcluster_operator_maintenance_machines_left)
            == max by (host, name) (guestcluster_operator_maintenance_machines_left offset 1h)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'HostMaintenance {{ $labels.name }} is stuck draining host {{ $labels.host }}.'
          description: >-
            {{ $value }} guest machines remain on host {{ $labels.host }}, with no progress for an hour. For each
            machine's blocker, see status.machines in kubectl get hostmaintenance {{ $labels.name }} -o yaml.
      # Unlike absent(), this does not fire if the operator was never scraped.
      - alert: GuestClusterOperatorGone
        expr: |
          group(last_over_time(guestcluster_operator_clusters[1d])) unless group(guestcluster_operator_clusters)
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: 'The GuestCluster operator has stopped reporting metrics.'
          description: >-
            Guest alerts cannot fire. If the operator is down, guests keep serving, but remediation, host drains and
            certificate renewal have stopped. Check that its Pods are running and that Prometheus can scrape them:
            kubectl get pods -A -l app.kubernetes.io/name=guestcluster-operator.
      # Transient errors are excluded.
      - alert: GuestClusterOperatorFails
        expr: |
          sum by (class) (
            increase(guestcluster_operator_reconcile_failures_total{class=~"denied|rejected|bug"}[15m])
          ) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'GuestCluster reconciles keep failing ({{ $labels.class }}).'
          description: >-
            {{ if eq $labels.class "denied" -}}
            RBAC, a quota or an admission policy denies the operator's requests. An administrator must allow them.
            {{- else if eq $labels.class "rejected" -}}
            An API server rejects the operator's requests. Check for version skew and admission webhooks.
            {{- else -}}
            The operator hit an internal error. Report it as a bug and attach the log.
            {{- end }}
            See the operator log for the guest and the error.
