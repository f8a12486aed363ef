# Runs tcpdump as an NF that reports connection attempts to a TCP port.
# To install it, copy this file to /etc/nfvportal/programs on each server. Its agent must run as root.
type: port_watch
title: Port watch (tcpdump)
description: Reports IPv4 connection attempts to a TCP port.
version: "1.0"
attachment: passive
needs: {memory_mb: 256}
profile:
  reads: [ip_src, ip_dst, ip_proto, src_port, dst_port, tcp_flags]

parameters:
  properties:
    port: {type: integer, title: Port, description: TCP port to watch., minimum: 1, maximum: 65535, default: 23}

files:
  filter: "tcp dst port {{ params.port }} and tcp[tcpflags] & (tcp-syn|tcp-ack) == tcp-syn"
command: [tcpdump, -i, in, -F, filter, -Z, root, -l, -nn, -q, -t]
check:
  command: [tcpdump, -r, empty.pcap, -F, filter, -Z, root]
ready: ^listening on

output:
  - regex: '^IP (?P<src>\S+)\.(?P<src_port>\d+) > (?P<dst>\S+)\.(?P<dst_port>\d+):'
    alert:
      signature: "Connection to port {{ params.port }}"
      severity: low
      proto: tcp
      src: "{{ src }}"
      src_port: "{{ src_port }}"
      dst: "{{ dst }}"
      dst_port: "{{ dst_port }}"
    add: {attempts: 1}
