# Runs softflowd as an NF that sends IPFIX records to a collector.
# To install it, copy this file to /etc/nfvportal/programs on each server. Its agent must run as root.
# softflowd 1.1 reads its capture in blocks of 256 KiB, so on a quiet chain its records come minutes late.
type: flow_export
title: Flow export (softflowd)
description: Sends an IPFIX record for each flow to a collector, over UDP.
version: "1.0"
attachment: passive
needs: {memory_mb: 256}
profile:
  flags: [both_ways]

parameters:
  required: [collector]
  properties:
    collector: {type: string, title: Collector, description: Its IP address and UDP port., examples: ["192.0.2.9:4739"]}
    interval_s: {type: integer, title: Interval, description: Age in seconds at which a flow is exported., minimum: 1, maximum: 3600, default: 60}

collector: "{{ params.collector }}"
command: [softflowd, -d, -i, in, -c, none, -v, "10", -n, "{{ params.collector }}", -t, "maxlife={{ params.interval_s }}", -t, expint=1]
