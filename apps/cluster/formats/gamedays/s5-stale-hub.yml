title: The only well-connected member has a stale log
incident: When Raft Meets SDN, scenario P2
steps:
  - cut: [A-L, A-B, A-C, A-D]
  - write: 200
  - only: [A-L, A-B, A-C, A-D]
finds: stale-log deadlock
repair: relay over members
