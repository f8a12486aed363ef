# One branch, one headquarters, three WAN links between their gateways.
# Rates count Ethernet frame bytes; delays are one way; queues are tail-drop, per direction, of one rate x round trip.
title: Branch and headquarters over fiber, DSL and LTE

nodes:
  branch-host:
    kind: host
    # Three virtual-subnet addresses live on this one interface; the role wan.host adds the other two.
    interfaces: {lan0: {addresses: [10.1.1.10/24]}}
    routes: [{to: default, via: 10.1.1.1}]
    roles: [wan.host, lab.traffic]
  branch-legacy:
    kind: host
    interfaces: {lan0: {addresses: [10.1.1.20/24]}}
    routes: [{to: default, via: 10.1.1.1}]
    roles: [lab.traffic, mptcp.traffic]
  branch-switch:
    kind: bridge
    interfaces: {to-host: {}, to-legacy: {}, to-gw-a: {}}
  gw-a:
    kind: gateway
    interfaces:
      lan0: {addresses: [10.1.1.1/24, 10.1.2.1/24, 10.1.3.1/24]}
      wan-fiber: {addresses: [192.0.2.1/30]}
      wan-dsl: {addresses: [192.0.2.5/30]}
      wan-lte: {addresses: [192.0.2.9/30]}
    # Without agents everything takes the fiber; the role wan.gateway overrides this with better routes.
    routes: [{to: 10.2.0.0/24, via: 192.0.2.2, metric: 4096}]
    roles: [wan.gateway, mptcp.sensor, mptcp.enforcer]
  gw-b:
    kind: gateway
    interfaces:
      lan0: {addresses: [10.2.0.1/24]}
      wan-fiber: {addresses: [192.0.2.2/30]}
      wan-dsl: {addresses: [192.0.2.6/30]}
      wan-lte: {addresses: [192.0.2.10/30]}
    routes: [{to: 10.1.0.0/16, via: 192.0.2.1, metric: 4096}]
    roles: [wan.gateway]
  hq-server:
    kind: host
    interfaces: {lan0: {addresses: [10.2.0.10/24]}}
    routes: [{to: default, via: 10.2.0.1}]
    roles: [lab.traffic, mptcp.traffic]

links:
  fiber: {a: gw-a/wan-fiber, b: gw-b/wan-fiber, rate_bps: 50_000_000, delay_ms: 5, queue_bytes: 62_500}
  dsl: {a: gw-a/wan-dsl, b: gw-b/wan-dsl, rate_bps: 20_000_000, delay_ms: 15, queue_bytes: 75_000}
  lte: {a: gw-a/wan-lte, b: gw-b/wan-lte, rate_bps: 10_000_000, delay_ms: 30, queue_bytes: 75_000}
  # Links without rate, delay or loss are plain wires and cannot be broken.
  lan-host: {a: branch-host/lan0, b: branch-switch/to-host}
  lan-legacy: {a: branch-legacy/lan0, b: branch-switch/to-legacy}
  lan-branch: {a: gw-a/lan0, b: branch-switch/to-gw-a}
  lan-hq: {a: hq-server/lan0, b: gw-b/lan0}
