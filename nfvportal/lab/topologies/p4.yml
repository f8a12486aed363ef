# The portal deploys its own Raft on the five members. Frames pass only while the switch's agent runs BMv2, which needs
# p4c, simple_switch and simple_switch_CLI on PATH.
title: Five Raft members and a client behind one P4 switch

nodes:
  raft-1:
    kind: host
    interfaces: {lan0: {addresses: [10.50.0.1/24]}}
    roles: [cluster.server, cluster.member]
  raft-2:
    kind: host
    interfaces: {lan0: {addresses: [10.50.0.2/24]}}
    roles: [cluster.server, cluster.member]
  raft-3:
    kind: host
    interfaces: {lan0: {addresses: [10.50.0.3/24]}}
    roles: [cluster.server, cluster.member]
  raft-4:
    kind: host
    interfaces: {lan0: {addresses: [10.50.0.4/24]}}
    roles: [cluster.server, cluster.member]
  raft-5:
    kind: host
    interfaces: {lan0: {addresses: [10.50.0.5/24]}}
    roles: [cluster.server, cluster.member]
  raft-client:
    kind: host
    interfaces: {lan0: {addresses: [10.50.0.100/24]}}
  p4-switch:
    kind: server
    roles: [cluster.p4]
    interfaces: {port1: {}, port2: {}, port3: {}, port4: {}, port5: {}, port6: {}}

links:
  raft1-p4: {a: raft-1/lan0, b: p4-switch/port1, breakable: true}
  raft2-p4: {a: raft-2/lan0, b: p4-switch/port2, breakable: true}
  raft3-p4: {a: raft-3/lan0, b: p4-switch/port3, breakable: true}
  raft4-p4: {a: raft-4/lan0, b: p4-switch/port4, breakable: true}
  raft5-p4: {a: raft-5/lan0, b: p4-switch/port5, breakable: true}
  client-p4: {a: raft-client/lan0, b: p4-switch/port6, breakable: true}
