# Deprecated: the shipped type suricata_inline_ids does the same without an installation.
# Suricata in the packet path, without dropping: for rules that only alert, or that are on trial before they may drop.
# Unlike suricata_ids, it does not skip packets under load. Unlike suricata_ips, it can run in parallel with later NFs.
# To install it, copy this file to /etc/nfvportal/programs on each server.
extends: suricata_ips
type: suricata_audit
title: Suricata audit (inline)
description: Passes all traffic through Suricata and reports alerts; never drops. Requires Suricata 7 on the server.
version: "1.0"
needs: {memory_mb: 4096, reads: [/etc/suricata, /var/lib/suricata]}
profile: {drops: false}
normalises: false

# In tap mode, Suricata forwards a packet whatever its verdict. Without stream.inline, it rewrites no retransmission.
command: [suricata, -c, suricata.yaml, -s, portal.rules, -l, ., --af-packet, --set, stream.inline=no]
files:
  capture.yaml: |
    %YAML 1.1
    ---
    af-packet:
      - {interface: in, copy-iface: out, cluster-id: 1, ring-size: 2048}
      - {interface: out, copy-iface: in, cluster-id: 2, ring-size: 64}
      - {interface: default, copy-mode: tap, threads: 1, defrag: no, tpacket-v3: no, checksum-checks: no}
