extends: suricata_ids
type: suricata_ips
title: Suricata IPS
description: Passes traffic through Suricata, which drops what your drop rules match. Requires Suricata 7 or 8 on the server.
attachment: inline
service_us: 15
needs: {memory_mb: 4096, reads: [/etc/suricata, /var/lib/suricata]}
# It rewrites a TCP retransmission that differs from the original.
normalises: true

files:
  # Both directions enter at "in", and one thread keeps them in order. Suricata requires a pair of interfaces.
  capture.yaml: |
    %YAML 1.1
    ---
    af-packet:
      - {interface: in, copy-iface: out, cluster-id: 1, ring-size: 2048}
      - {interface: out, copy-iface: in, cluster-id: 2, ring-size: 64}
      - {interface: default, copy-mode: ips, threads: 1, defrag: no, tpacket-v3: no, checksum-checks: no}
