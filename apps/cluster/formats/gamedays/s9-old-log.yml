title: A member with a stale log rejoins
incident: etcd 9464, Open vSwitch 311
steps:
  - cut: [A-L, A-B, A-C, A-D]
  - write: 200
finds: term inflation
