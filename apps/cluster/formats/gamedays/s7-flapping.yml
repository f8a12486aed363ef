title: One member's links flap
incident: etcd 12959 and 14893
steps:
  - flap: {pairs: [A-L, A-B, A-C, A-D], every_s: 3}
  - wait_s: 13
finds: flapping member
