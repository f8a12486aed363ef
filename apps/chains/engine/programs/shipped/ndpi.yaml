type: ndpi
title: Application detection with nDPI
description: Counts bytes per application and reports risky flows as alerts; never drops. Requires ndpiReader on the server.
attachment: passive
requires: {ndpiReader: libndpi-bin, stdbuf: coreutils}
profile:
  reads: [vlan, ip_src, ip_dst, ip_proto, ip_id, src_port, dst_port, tcp_seq, tcp_ack, tcp_flags, length, payload]
  flags: [both_ways]
  state: flow
service_us: 10
needs: {memory_mb: 2048}

parameters:
  properties:
    interval_s:
      type: integer
      title: Report interval (s)
      description: After each interval, nDPI reports its flows and forgets them.
      minimum: 1
      maximum: 25  # it discards a flow without a report after 30 idle seconds
      default: 10
    releases_flows:
      type: boolean
      title: Release flows
      description: >-
        Faster. nDPI classifies a flow by its first 81 packets at most. Later ones are no longer inspected, so the bytes per
        application count only the start of each flow.
      default: false

# ndpiReader gives up on a TCP flow after 80 packets, and on a UDP flow after 24.
release_after_packets: 81

command: [stdbuf, -oL, ndpiReader, -i, in, -v, 2, -m, "{{ params.interval_s }}"]
ready: ^Running thread
errors: '^ERROR: (.*)'

output:
  - regex: '^\t(?P<application>\S+) +packets: \d+ +bytes: (?P<bytes>\d+) +flows: (?P<flows>\d+)'
    add: {"bytes.{{ application }}": "{{ bytes }}", flows: "{{ flows }}"}
  - regex: '^\t\d+\t(?P<proto>\S+) (?P<src>\S+):(?P<src_port>\d+) <?-> (?P<dst>\S+):(?P<dst_port>\d+) .*?\[Risk: \*\* (?P<risk>[^*]+) \*\*'
    alert:
      signature: "{{ risk }}"
      severity: low
      proto: "{{ proto }}"
      src: "{{ src }}"
      src_port: "{{ src_port }}"
      dst: "{{ dst }}"
      dst_port: "{{ dst_port }}"
