type: suricata_ids
title: Suricata IDS
description: Inspects a copy of the traffic with your Suricata rules and reports alerts; never drops. Requires Suricata 7 or 8 on the server.
attachment: passive
profile:
  reads: [ip_src, ip_dst, ip_proto, ip_ttl, ip_tos, ip_id, flow_label, src_port, dst_port,
          tcp_seq, tcp_ack, tcp_flags, tcp_window, length, payload]
  flags: [both_ways]
  state: flow
service_us: 10
needs: {memory_mb: 4096, reads: [/etc/suricata, /var/lib/suricata]}

parameters:
  properties:
    rules:
      type: string
      format: multiline
      title: Rules
      description: Suricata rules, one per line. Changes apply without a restart.
      maxLength: 100000
      default: ""
      examples:
        - 'alert tcp any any -> any any (msg:"Password file"; content:"/etc/passwd"; priority:1; sid:1000001;)'
    rule_sets:
      type: array
      title: Rule sets
      description: Names of rule sets in the portal, under Chains, Rule sets.
      items: {type: string, format: rule-set}
      maxItems: 20
      default: []
    rule_files:
      type: array
      title: Rule files
      description: Names of rule files in /etc/nfvportal/programs/suricata on the server.
      items: {type: string, pattern: '^[A-Za-z0-9][A-Za-z0-9_.-]*\.rules$', maxLength: 100}
      maxItems: 100
      default: []
    home_net:
      type: array
      title: Home networks
      description: >-
        The prefixes of $HOME_NET; $EXTERNAL_NET is every other address. The site's own prefixes are added, unless you remove
        one of the private ranges.
      items: {type: string, format: ip-network}
      minItems: 1
      maxItems: 100
      default: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]
    applies_to_open_flows:
      type: boolean
      title: New drop rules stop open flows
      description: IPS only. Otherwise, a new rule that names only addresses, ports or a protocol stops only flows that start later.
      default: true
    drop_severity:
      type: string
      title: Drop from severity
      description: IPS only. Alert rules in rule sets and rule files drop if they have at least this severity.
      enum: [none, high, medium, low]
      default: high
    drop_rules:
      type: array
      title: Drop all rules of
      description: IPS only. Rule sets, their files or rule files whose alert rules all drop. * matches any text.
      items: {type: string, minLength: 1, maxLength: 100}
      maxItems: 100
      default: []
      examples: [[feodo, emerging-malware.rules, "botcc*"]]
    signature_actions:
      type: object
      title: Signature actions
      description: Actions by sid, for this NF only. Overrides under Chains, Rule sets take precedence.
      additionalProperties: {type: string, enum: [disabled, alert, drop]}
      examples: [{"2012647": disabled}]
    releases_flows:
      type: boolean
      title: Release flows
      description: >-
        Much faster. No longer inspected, also by new rules: a TLS connection after its handshake, a TCP connection beyond the
        stream depth, and a flow that has matched a rule with the keyword bypass.
      default: false
    stream_depth_kb:
      type: integer
      title: Stream depth (kB)
      description: With Release flows, inspection of a TCP connection ends once either side has sent this much. 0 means never.
      minimum: 0
      maximum: 1000000
      default: 1000

rule_syntax: suricata
forbidden:
  - parameter: rules
    regex: '(?i)[;(][\s\\]*(?P<keyword>lua\w*|dataset|datarep|file[._]?(store|md5|sha1|sha256)|tls[._]store)[\s\\]*[:;]'
    reason: the keyword {{ keyword }} is not allowed, because it runs code or uses files on the server
  # Suricata joins continued lines, which could hide a keyword from the expression above. Spaces that fill its
  # buffer end a line too.
  - parameter: rules
    regex: '[\w.]\\[ \t\r\v\f\\]*($|[ \t\r\v\f]{3})'
    reason: put a space before the backslash that continues a line
  - parameter: rules
    regex: '(?i)[;(][\s\\]*replace[\s\\]*:'
    reason: the keyword replace is not allowed, because this NF must not modify packets
  - parameter: rules
    regex: '(?i)unknown_ethertype'
    reason: unknown_ethertype would match the agent's own marker frames
  - parameter: rules
    regex: '(?i)^[ \t]+(alert|drop|pass|reject\w*)[ \t]+\w'
    reason: remove the indentation, because Suricata ignores indented rules

command: [suricata, -c, suricata.yaml, -s, portal.rules, -l, ., --af-packet]
check:
  # This matcher saves compiling each pattern for Hyperscan.
  command: [suricata, -c, suricata.yaml, -s, portal.rules, -l, ., -T, --set, spm-algo=bm]
  parameter: rules
ready: '^Notice: .*Engine started'
errors: '^Error: (?:error parsing signature ".*" from file (?:.*/)?(.*)|(.*))|^Warning: (No rule files match.*)'
timeout_s: 600
reload:
  parameters: [rules, rule_sets, rule_files, home_net, applies_to_open_flows, drop_severity, drop_rules, signature_actions]
  watch: [suricata/*]
  signal: SIGUSR2
  done: '^Notice: rule reload complete'

# Suricata inspects a sliding window of each stream, so the next segments repeat a match.
deduplicate_s: 5
output:
  # The agent adds the rules of this group.
  - json: {event_type: alert, alert.gid: 2000000054}
    release: {proto: "{{ proto }}", src: "{{ src_ip }}", src_port: "{{ src_port }}", dst: "{{ dest_ip }}", dst_port: "{{ dest_port }}"}
  - json: {event_type: alert, alert.gid: 2000000056}
    add: {long_http_bodies: 1}
  - json: {event_type: alert}
    alert:
      signature: "{{ alert.signature }}"
      rule_id: "{{ alert.signature_id }}"
      severity: "{{ alert.severity }}"
      rule: "{{ alert.rule }}"
      is_blocked: "{{ alert.action }}"
      proto: "{{ proto }}"
      src: "{{ src_ip }}"
      src_port: "{{ src_port }}"
      dst: "{{ dest_ip }}"
      dst_port: "{{ dest_port }}"
    translate:
      severity: {"1": high, "2": medium, "*": low}
      is_blocked: {blocked: true}
      proto: {IPv6-ICMP: icmpv6}
  - json: {event_type: stats}
    set:
      rules_loaded: "{{ stats.detect.engines.0.rules_loaded }} - 1" # without the last of portal.rules
      rules_failed: "{{ stats.detect.engines.0.rules_failed }}"
      frames: "{{ stats.decoder.pkts }}"
      flows: "{{ stats.flow.total }}"
      capture_drops: "{{ stats.capture.kernel_drops }}"
      stream_gaps: "{{ stats.tcp.reassembly_gap }}"
      memcap_drops: "{{ stats.tcp.segment_memcap_drop }}"
      unparsed_flows: "{{ stats.app_layer.error }}"
      unparsed_packets: "{{ stats.decoder.invalid }} + {{ stats.flow.memcap }} + {{ stats.tcp.ssn_memcap_drop }}"
progress: frames
log: {file: eve.json, max_mb: 50, omit: '"event_type":"stats"|"gid":200000005[46],'}

links:
  classification.config:
    - suricata/classification.config
    - /etc/suricata/classification.config
    - /usr/share/suricata/classification.config
  reference.config: [suricata/reference.config, /etc/suricata/reference.config, /usr/share/suricata/reference.config]
  threshold.config: [suricata/threshold.config]

files:
  portal.rules: |
    {{ params.rules | raw }}

    alert http any any -> any any (msg:"Body reaches the limit"; filesize:>102399; gid:2000000056; sid:2000000056;)
  capture.yaml: |
    %YAML 1.1
    ---
    af-packet:
      - {interface: in, cluster-id: 1, ring-size: 8192, threads: 1, defrag: no, tpacket-v3: no, checksum-checks: no}
  suricata.yaml: |
    %YAML 1.1
    ---
    include: capture.yaml
    runmode: workers
    default-packet-size: 9248
    default-rule-path: "{{ programs_folder | raw }}/suricata"
    rule-files: {{ params.rule_files }}
    classification-file: classification.config
    reference-config-file: reference.config
    threshold-file: threshold.config
    vars:
      address-groups:
        HOME_NET: "[{{ params.home_net | raw }}]"
        EXTERNAL_NET: {{ external_net }}
        AIM_SERVERS: $EXTERNAL_NET
        DC_SERVERS: $HOME_NET
        DNP3_CLIENT: $HOME_NET
        DNP3_SERVER: $HOME_NET
        DNS_SERVERS: $HOME_NET
        ENIP_CLIENT: $HOME_NET
        ENIP_SERVER: $HOME_NET
        HTTP_SERVERS: $HOME_NET
        MODBUS_CLIENT: $HOME_NET
        MODBUS_SERVER: $HOME_NET
        SMTP_SERVERS: $HOME_NET
        SQL_SERVERS: $HOME_NET
        TELNET_SERVERS: $HOME_NET
      port-groups:
        DNP3_PORTS: 20000
        FILE_DATA_PORTS: "[$HTTP_PORTS,110,143]"
        FTP_PORTS: 21
        GENEVE_PORTS: 6081
        HTTP_PORTS: 80
        MODBUS_PORTS: 502
        ORACLE_PORTS: 1521
        SHELLCODE_PORTS: "!80"
        SIP_PORTS: "[5060,5061]"
        SSH_PORTS: 22
        TEREDO_PORTS: 3544
        VXLAN_PORTS: 4789
    # Only rules drop packets: flows that began before Suricata did, or that it cannot parse, pass.
    exception-policy: ignore
    stream:
      inline: yes
      midstream: yes
      async-oneside: yes
      drop-invalid: no
      checksum-validation: no
      memcap: 64mb
      reassembly: {depth: 0, memcap: 256mb}
    flow: {memcap: 128mb}
    # The agent gives a VLAN tag to a connection that reuses the ports of a released one.
    vlan:
      use-for-tracking: {{ releases_flows }}
    app-layer:
      protocols:
        http:
          enabled: yes
          libhtp:
            default-config:
              personality: IDS
              request-body-limit: 100kb
              response-body-limit: 100kb
              request-body-minimal-inspect-size: 32kb
              request-body-inspect-window: 4kb
              response-body-minimal-inspect-size: 40kb
              response-body-inspect-window: 16kb
              response-body-decompress-layer-limit: 2
              http-body-inline: auto
              double-decode-path: no
              double-decode-query: no
    security: {lua: {allow-rules: no}}
    datasets: {rules: {allow-write: no, allow-absolute-filenames: no}}
    unix-command: {enabled: no}
    coredump: {max-dump: 0}
    logging:
      default-log-level: notice
      outputs:
        - console: {enabled: yes, format: "%d: %M"}
    stats: {enabled: yes, interval: 2, decoder-events: no}
    outputs:
      - eve-log:
          enabled: yes
          filetype: regular
          filename: events
          types:
            - alert:
                tagged-packets: no
                metadata: {app-layer: yes, flow: yes, rule: {metadata: yes, raw: yes}}
            - stats: {totals: yes, threads: no}
