# For `promtool test rules`: a provider fails for ten minutes, a link is full, the portal stops.
rule_files: [prometheus_rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'nfvportal_link_up{site="ulm",pair="ulm-hq",link="ulm-dsl",provider="Telco"}', values: "1 0x9 1x9"}
      - {series: 'nfvportal_link_up{site="bonn",pair="bonn-hq",link="bonn-dsl",provider="Telco"}', values: "1 0x9 1x9"}
      - {series: 'nfvportal_link_up{site="trier",pair="trier-hq",link="trier-dsl",provider="Telco"}', values: "1 0x9 1x9"}
      - {series: 'nfvportal_link_up{site="trier",pair="trier-hq",link="trier-lte",provider="Other"}', values: "1x20"}
      - {series: 'nfvportal_site_up{site="ulm",pair="ulm-hq"}', values: "1 0x9 1x9"}
      - {series: 'nfvportal_site_up{site="trier",pair="trier-hq"}', values: "1x20"}
      - {series: 'nfvportal_link_capacity_bytes_per_second{link="trier-lte",site="trier"}', values: "10x30"}
      - {series: 'nfvportal_link_received_bytes_per_second{link="trier-lte",site="trier"}', values: "1x30"}
      - {series: 'nfvportal_link_sent_bytes_per_second{link="trier-lte",site="trier"}', values: "9.5x30"}
      - {series: 'nfvportal_notices_waiting', values: "0x5 2x20"}
      - {series: 'up{job="nfvportal"}', values: "1x15 0x5"}
    alert_rule_test:
      - eval_time: 3m
        alertname: ProviderDown
        exp_alerts:
          - exp_labels: {severity: critical, provider: Telco}
            exp_annotations: {summary: "3 links of Telco are down."}
      - eval_time: 3m
        alertname: SiteCutOff
        exp_alerts:
          - exp_labels: {severity: critical, site: ulm, pair: ulm-hq}
            exp_annotations: {summary: "ulm has no working link (ulm-hq)."}
      - {eval_time: 3m, alertname: LinkDown, exp_alerts: []}
      - {eval_time: 12m, alertname: ProviderDown, exp_alerts: []}
      - eval_time: 16m
        alertname: LinkFull
        exp_alerts:
          - exp_labels: {severity: warning, site: trier, link: trier-lte}
            exp_annotations: {summary: "trier-lte of trier is at 95% of its capacity."}
      - eval_time: 17m
        alertname: AlarmsReachNobody
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "2 notifications have been waiting for ten minutes."}
      - eval_time: 19m
        alertname: PortalAway
        exp_alerts:
          - exp_labels: {severity: critical, job: nfvportal}
            exp_annotations:
              summary: "The portal is unreachable. Sites keep forwarding, but no notifications are sent."
