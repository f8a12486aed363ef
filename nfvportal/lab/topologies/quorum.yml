# The smallest etcd cluster that survives the loss of a member: three members behind three switches in a ring.
# Member N lives at 10.40.N.10 behind switch N; the wire between switches 1 and 2 is 10.41.12.0/24, and so on.
title: Three etcd members behind a ring of three switches

nodes:
  etcd-1:
    kind: host
    interfaces: {lan0: {addresses: [10.40.1.10/24]}}
    routes: [{to: default, via: 10.40.1.1}]
    # Slower than etcd's defaults of 100 and 1000 ms: less CPU at rest, and no election when the machine is busy.
    program: &member [etcd, --pre-vote=true, --heartbeat-interval=300, --election-timeout=3000]
    roles: [cluster.member]
  etcd-2:
    kind: host
    interfaces: {lan0: {addresses: [10.40.2.10/24]}}
    routes: [{to: default, via: 10.40.2.1}]
    program: *member
    roles: [cluster.member]
  etcd-3:
    kind: host
    interfaces: {lan0: {addresses: [10.40.3.10/24]}}
    routes: [{to: default, via: 10.40.3.1}]
    program: *member
    roles: [cluster.member]
  ring-1:
    kind: switch
    roles: [cluster.switch]
    interfaces:
      to-etcd-1: {addresses: [10.40.1.1/24]}
      to-ring-2: {addresses: [10.41.12.1/24]}
      to-ring-3: {addresses: [10.41.13.1/24]}
    routes:
      - {to: 10.40.2.0/24, via: 10.41.12.2, metric: 4096}
      - {to: 10.40.3.0/24, via: 10.41.13.3, metric: 4096}
  ring-2:
    kind: switch
    roles: [cluster.switch]
    interfaces:
      to-etcd-2: {addresses: [10.40.2.1/24]}
      to-ring-1: {addresses: [10.41.12.2/24]}
      to-ring-3: {addresses: [10.41.23.2/24]}
    routes:
      - {to: 10.40.1.0/24, via: 10.41.12.1, metric: 4096}
      - {to: 10.40.3.0/24, via: 10.41.23.3, metric: 4096}
  ring-3:
    kind: switch
    roles: [cluster.switch]
    interfaces:
      to-etcd-3: {addresses: [10.40.3.1/24]}
      to-ring-1: {addresses: [10.41.13.3/24]}
      to-ring-2: {addresses: [10.41.23.3/24]}
    routes:
      - {to: 10.40.1.0/24, via: 10.41.13.1, metric: 4096}
      - {to: 10.40.2.0/24, via: 10.41.23.2, metric: 4096}

links:
  etcd1-ring1: {a: etcd-1/lan0, b: ring-1/to-etcd-1, breakable: true}
  etcd2-ring2: {a: etcd-2/lan0, b: ring-2/to-etcd-2, breakable: true}
  etcd3-ring3: {a: etcd-3/lan0, b: ring-3/to-etcd-3, breakable: true}
  ring1-ring2: {a: ring-1/to-ring-2, b: ring-2/to-ring-1, breakable: true}
  ring1-ring3: {a: ring-1/to-ring-3, b: ring-3/to-ring-1, breakable: true}
  ring2-ring3: {a: ring-2/to-ring-3, b: ring-3/to-ring-2, breakable: true}
