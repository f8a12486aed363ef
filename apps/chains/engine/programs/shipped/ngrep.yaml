type: ngrep
title: Payload search with ngrep (third-party)
description: Counts payloads that match a regular expression; never drops. Requires ngrep on the server.
attachment: passive
profile:
  reads: [ip_src, ip_dst, ip_proto, ip_id, src_port, dst_port, tcp_flags, payload]
service_us: 26
needs: {memory_mb: 256}

parameters:
  required: [pattern]
  properties:
    pattern:
      type: string
      title: Pattern
      description: Regular expression to find in payloads.
      minLength: 1
      maxLength: 512
      examples: ["/etc/(passwd|shadow)"]
    is_ignoring_case:
      type: boolean
      title: Ignore case
      description: Match case-insensitively.
      default: false

command: [ngrep, -d, in, -q, -l, -R, -W, single, {if: is_ignoring_case, then: [-i]}, --, "{{ params.pattern }}"]
check:
  command: [ngrep, -q, -R, -I, empty.pcap, --, "{{ params.pattern }}"]
  parameter: pattern
  # Like grep, it fails if it finds nothing. It prints this line once the pattern is compiled.
  success: ^match
errors: ^(?!input:|filter:|interface:|match|\S \S+ -> ).+

output:
  - regex: '^(?P<proto>[TU]) (?P<src>\S+):(?P<src_port>\d+) -> (?P<dst>\S+):(?P<dst_port>\d+) '
    alert:
      signature: "{{ params.pattern }}"
      proto: "{{ proto }}"
      src: "{{ src }}"
      src_port: "{{ src_port }}"
      dst: "{{ dst }}"
      dst_port: "{{ dst_port }}"
    translate: {proto: {T: tcp, U: udp}}
    add: {found: 1}
  # ICMP and later fragments have no ports.
  - regex: '^(?P<proto>[TUI]) (?P<src>\S+) -> (?P<dst>\S+) '
    alert: {signature: "{{ params.pattern }}", proto: "{{ proto }}", src: "{{ src }}", dst: "{{ dst }}"}
    translate: {proto: {T: tcp, U: udp, I: icmp}}
    add: {found: 1}
  - regex: '^\S \S+ -> \S+ '
    add: {found: 1}
