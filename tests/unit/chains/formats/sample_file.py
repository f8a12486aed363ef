"""A valid chain file."""

FILE = """\
# A chain with everything
name: branch
title: Branch office
rate_pps: 1500
packet_bytes: 512
slo_p99_ms: 2.5
replan: apply
match: {src: 10.0.0.0/8, dst: 192.168.0.0/16, proto: tcp, dst_port: [443, 80]}
nfs:
  - name: fw
    type: firewall
    params:
      default: accept
  - name: scrub
    type: scrubber
    service: {mean_us: 12.5, scv: 0.2}
    pinned_server: dc-server-1
    is_state_advisory: true
servers:
  - {name: dc-server-1, cores: 4, link_bps: 1_000_000_000}
nf_types:
  scrubber:
    title: Scrubber
    profile: {reads: [ip_src], drops: true, drop_reads: [ip_src], state: flow}
constants: {hop_us: 12}
"""
