# Alert rules for Prometheus. Scrape each rollcall cluster as one job, so that a service alerts once and not per node.
groups:
  - name: rollcall
    rules:
      - alert: RollcallServiceDown
        expr: sum by (job, service) (rollcall_service_instances{state=~"passing|warning"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.service }} has no healthy instance."}
      - alert: RollcallServiceDegraded
        expr: >-
          sum by (job, service) (rollcall_service_instances{state=~"critical|held|lost"})
          >= (sum by (job, service) (rollcall_service_instances{state=~"passing|warning"}) > 0)
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "At least half of the instances of {{ $labels.service }} have failed."}
      - alert: RollcallServicesOmitted
        expr: rollcall_services_omitted > 0
        for: 5m
        labels: {severity: info}
        annotations: {summary: "{{ $labels.instance }} omits services from its metrics."}
      - alert: RollcallNotReady
        expr: rollcall_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is not ready; /readyz gives the reason."}
      - alert: RollcallStoreFailing
        expr: rollcall_store_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The store of {{ $labels.instance }} rejects writes."}
      - alert: RollcallQuotaExceeded
        expr: increase(rollcall_quota_refusals_total[10m]) > 0
        labels: {severity: warning}
        annotations: {summary: "The token {{ $labels.token }} has reached its {{ $labels.quota }} quota."}
      - alert: RollcallStoreDamaged
        expr: rollcall_store_damaged == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The store of {{ $labels.instance }} was damaged, and instances may be missing."}
      - alert: RollcallUpstreamsFailing
        expr: rollcall_upstreams_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} cannot resolve external names."}
      - alert: RollcallNotificationsFailing
        expr: rollcall_notify_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot deliver notifications."}
      - alert: RollcallCertificateExpiring
        expr: rollcall_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The {{ $labels.certificate }} of {{ $labels.instance }} expires within 30 days."}
