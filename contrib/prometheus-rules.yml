# Alert rules for Prometheus. Scrape each cluster as one job, so that a fault alerts once and not per node. The job's
# name should contain "rollcall", and its token needs the right read=*.
groups:
  - name: rollcall
    rules:
      # The servers' own alerts, as `rollcall alerts` lists them, except those that a server's reboot raises.
      - alert: RollcallAlert
        expr: |
          max by (job, name, severity, service, subject) (
            (
              # The outage of a service stands for its other alerts.
              rollcall_alert{name="service_down"}
              or rollcall_alert{scope="shared", subject!~"node .*|etcd members"}
                unless on (job, instance, service) rollcall_alert{name="service_down"}
            )
            # A node that is not ready has an outdated view of the cluster, which counts only if no node is ready.
            unless on (job, instance) (rollcall_ready == 0 and on (job) rollcall_ready == 1)
            or rollcall_alert{scope="own"}
            # An alert lasts while no server responds, so that a restart does not send it again.
            or (ALERTS{alertname="RollcallAlert", alertstate="firing"} and on (job) max by (job) (up) == 0)
          )
        for: 30s
        annotations:
          summary: "{{ $labels.name }}:{{ with $labels.service }} {{ . }}{{ end }}{{ with $labels.subject }} {{ . }}{{ end }}"
          description: >-
            {{ with printf "rollcall_alert{job=%q, service=%q, subject=%q}" $labels.job $labels.service $labels.subject | query -}}
            {{ with first . | label "address" }}{{ . }}: {{ end }}{{ first . | label "reason" }}
            {{- end }}
      - alert: RollcallServerDown
        expr: up{job=~"(?i).*rollcall.*"} == 0 or (up == 0 and on (job) last_over_time(rollcall_build_info[1w]))
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "The rollcall server {{ $labels.instance }} is down, or Prometheus cannot scrape it."}
      # What only the cluster can see: all targets work, but an etcd member or a node that is no target does not.
      - alert: RollcallMemberDown
        expr: |
          max by (job, subject) (rollcall_alert{subject=~"node .*|etcd members"})
          unless on (job) (up == 0 or rollcall_ready == 0)
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The cluster lacks a member ({{ $labels.subject }}); see `rollcall status cluster`."}
      # A drain is no failure, so the servers raise no alert for it. Like RollcallAlert, this one outlasts a restart.
      - alert: RollcallServiceDrained
        expr: |
          sum by (job, service) (rollcall_service_instances{state!~"draining|maintenance"}) == 0
          unless on (job, service) (rollcall_alert{name="service_down"} or rollcall_service_silenced)
          or max by (job, service) (ALERTS{alertname="RollcallServiceDrained", alertstate="firing"})
            and on (job) max by (job) (up) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.service }} has no instance that is not drained."}
      - alert: RollcallNotReady
        expr: rollcall_ready == 0 unless on (job) ALERTS{alertname="RollcallAlert", service="", subject="etcd"}
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is not ready; /readyz gives the reason."}
      # With `[etcd] stale_after = 0`, nodes without etcd stay ready and raise no alert.
      - alert: RollcallStoreFailing
        expr: |
          max by (job) (
            rollcall_store_failing == 1 and rollcall_ready == 1 and on (job, instance) rollcall_build_info{store="etcd"}
          )
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A node cannot write to etcd."}
      - alert: RollcallUpstreamsFailing
        expr: rollcall_upstreams_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} cannot resolve external names."}
      - alert: RollcallQuotaExceeded
        expr: sum by (job, token, quota) (increase(rollcall_quota_refusals_total[10m])) > 0
        labels: {severity: warning}
        annotations: {summary: "The token {{ $labels.token }} has reached its {{ $labels.quota }} quota."}
      - alert: RollcallNotificationsFailing
        expr: rollcall_notify_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot deliver notifications."}
      - alert: RollcallAlertsOmitted
        expr: max by (job) (rollcall_alerts_omitted) > 0
        for: 30s
        labels: {severity: warning}
        annotations: {summary: "The metrics omit {{ $value }} alerts; `rollcall alerts` lists them."}
      - alert: RollcallServicesOmitted
        expr: max by (job) (rollcall_services_omitted) > 0
        for: 5m
        labels: {severity: info}
        annotations: {summary: "The metrics omit {{ $value }} services."}
