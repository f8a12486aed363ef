extends: suricata_ips
type: suricata_inline_ids
title: Suricata IDS (inline)
description: >-
  Passes all traffic through Suricata and reports alerts; never drops. It skips no packet under load, and can run in
  parallel with a later Suricata IPS. Requires Suricata 7 or 8 on the server.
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
