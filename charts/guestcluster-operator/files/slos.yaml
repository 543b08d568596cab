# SLOs and their burn-rate alerts; see docs/alerts.md. Like alerts.yaml, this file also works directly
# in Prometheus rule_files.
groups:
  - name: guestcluster-slos
    # The alerts and dashboards count samples: 120 make an hour.
    interval: 30s
    rules:
      # The chart replaces these two with prometheusRule.objectives.
      - record: guestcluster:slo:objective
        expr: vector(0.999)
        labels:
          slo: guest-api
      - record: guestcluster:slo:objective
        expr: vector(0.995)
        labels:
          slo: management
      - record: guestcluster:slo:up
        expr: max by (namespace, name) (guestcluster_operator_guest_api_up)
        labels:
          slo: guest-api
      # An operator that stops reporting counts as down for a day.
      - record: guestcluster:slo:up
        expr: |
          (max(guestcluster_operator_leader) unless group(guestcluster_operator_management_outage))
          or 0 * group(last_over_time(guestcluster_operator_leader[1d]))
        labels:
          slo: management
      # The burn rate, recorded only during downtime, which keeps long windows cheap. The alerts divide
      # by the whole window. An average would exaggerate the downtime of a new guest.
      - record: guestcluster:slo:burn
        expr: ((guestcluster:slo:up == 0) + 1) / on (slo) group_left () (1 - guestcluster:slo:objective)
      # The short windows resolve an alert soon after recovery, and the last line after deletion.
      - alert: GuestAPIErrorBudgetFastBurn
        expr: |
          (
            sum_over_time(guestcluster:slo:burn{slo="guest-api"}[1h]) / 120 > 14.4
              and sum_over_time(guestcluster:slo:burn{slo="guest-api"}[5m]) / 10 > 14.4
            or
            sum_over_time(guestcluster:slo:burn{slo="guest-api"}[6h]) / 720 > 6
              and sum_over_time(guestcluster:slo:burn{slo="guest-api"}[30m]) / 60 > 6
          )
          and last_over_time(guestcluster:slo:up[5m])
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The API of guest {{ $labels.namespace }}/{{ $labels.name }} is rapidly using up its error budget.'
          description: >-
            The API is or was just unavailable. For the cause, run
            kubectl guestcluster describe -n {{ $labels.namespace }} {{ $labels.name }}.
      - alert: GuestAPIErrorBudgetSlowBurn
        expr: |
          (
            sum_over_time(guestcluster:slo:burn{slo="guest-api"}[1d]) / 2880 > 3
              and sum_over_time(guestcluster:slo:burn{slo="guest-api"}[2h]) / 240 > 3
            or
            sum_over_time(guestcluster:slo:burn{slo="guest-api"}[3d]) / 8640 > 1
              and sum_over_time(guestcluster:slo:burn{slo="guest-api"}[6h]) / 720 > 1
          )
          and last_over_time(guestcluster:slo:up[5m])
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The API of guest {{ $labels.namespace }}/{{ $labels.name }} is steadily using up its error budget.'
          description: >-
            Compare the outages on the guest dashboard with host drains, rollouts and etcd alerts.
      - alert: GuestManagementErrorBudgetFastBurn
        expr: |
          sum_over_time(guestcluster:slo:burn{slo="management"}[1h]) / 120 > 14.4
            and sum_over_time(guestcluster:slo:burn{slo="management"}[5m]) / 10 > 14.4
          or
          sum_over_time(guestcluster:slo:burn{slo="management"}[6h]) / 720 > 6
            and sum_over_time(guestcluster:slo:burn{slo="management"}[30m]) / 60 > 6
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The GuestCluster management plane is rapidly using up its error budget.'
          description: >-
            Machines may not be created, moved or remediated. The metric guestcluster_operator_management_outage
            has the cause. If it is absent, check that the operator runs and has a leader.
      - alert: GuestManagementErrorBudgetSlowBurn
        expr: |
          sum_over_time(guestcluster:slo:burn{slo="management"}[1d]) / 2880 > 3
            and sum_over_time(guestcluster:slo:burn{slo="management"}[2h]) / 240 > 3
          or
          sum_over_time(guestcluster:slo:burn{slo="management"}[3d]) / 8640 > 1
            and sum_over_time(guestcluster:slo:burn{slo="management"}[6h]) / 720 > 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The GuestCluster management plane is steadily using up its error budget.'
          description: >-
            Look for repeated restarts of the operator, KubeVirt, CDI or the infrastructure API server.
