# Example rules for Prometheus, for use with Alertmanager, in addition to the portal's own notifications.
# Scrape /metrics with the token of a viewer:
#
#   scrape_configs:
#     - job_name: nfvportal
#       scheme: https
#       authorization: {credentials_file: /etc/prometheus/nfvportal.token}
#       static_configs: [{targets: ["portal.example.net"]}]
#   rule_files: [prometheus_rules.yml]
groups:
  - name: nfvportal
    rules:
      - alert: PortalAway
        expr: up{job="nfvportal"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The portal is unreachable. Sites keep forwarding, but no notifications are sent."
      - alert: SiteCutOff
        expr: nfvportal_site_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.site }} has no working link ({{ $labels.pair }})."
      - alert: ProviderDown
        expr: count by (provider) (nfvportal_link_up{provider!=""} == 0) >= 3
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} links of {{ $labels.provider }} are down."
      - alert: LinkDown
        expr: nfvportal_link_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.link }} of {{ $labels.site }} is down; its traffic uses the other links."
      - alert: LinkFull
        expr: >
          ((nfvportal_link_received_bytes_per_second > nfvportal_link_sent_bytes_per_second)
          or nfvportal_link_sent_bytes_per_second) / nfvportal_link_capacity_bytes_per_second > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.link }} of {{ $labels.site }} is at {{ $value | humanizePercentage }} of its capacity."
      - alert: AlarmsReachNobody
        expr: max(nfvportal_notices_waiting) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} notifications have been waiting for ten minutes."
