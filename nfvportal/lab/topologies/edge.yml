# A branch whose traffic passes an attachment point before the WAN. Nothing sends by itself.
# The links are slow, so that a small machine can saturate them, and buffer 100 ms, as access routers do.
title: Branch with a chain attachment point, and headquarters

nodes:
  branch-host:
    kind: host
    # One address per virtual subnet, and so per link.
    interfaces: {lan0: {addresses: [10.1.1.10/24, 10.1.2.10/24, 10.1.3.10/24]}}
    routes: [{to: default, via: 10.1.1.1}]
  branch-edge:
    kind: middlebox
    interfaces: {ingress: {}, egress: {}}
    roles: [chains.classifier, chains.server]
  gw-a:
    kind: gateway
    interfaces:
      lan0: {addresses: [10.1.1.1/24, 10.1.2.1/24, 10.1.3.1/24]}
      wan-fiber: {addresses: [192.0.2.1/30]}
      wan-dsl: {addresses: [192.0.2.5/30]}
      wan-lte: {addresses: [192.0.2.9/30]}
    roles: [wan.gateway]
  gw-b:
    kind: gateway
    interfaces:
      lan0: {addresses: [10.2.0.1/24]}
      wan-fiber: {addresses: [192.0.2.2/30]}
      wan-dsl: {addresses: [192.0.2.6/30]}
      wan-lte: {addresses: [192.0.2.10/30]}
    roles: [wan.gateway]
  hq-server:
    kind: host
    interfaces: {lan0: {addresses: [10.2.0.10/24]}}
    routes: [{to: default, via: 10.2.0.1}]

links:
  fiber: {a: gw-a/wan-fiber, b: gw-b/wan-fiber, rate_bps: 10_000_000, delay_ms: 5, queue_bytes: 125_000}
  dsl: {a: gw-a/wan-dsl, b: gw-b/wan-dsl, rate_bps: 5_000_000, delay_ms: 10, queue_bytes: 62_500}
  lte: {a: gw-a/wan-lte, b: gw-b/wan-lte, rate_bps: 2_000_000, delay_ms: 30, queue_bytes: 25_000}
  lan-host: {a: branch-host/lan0, b: branch-edge/ingress}
  lan-branch: {a: gw-a/lan0, b: branch-edge/egress}
  lan-hq: {a: hq-server/lan0, b: gw-b/lan0}
