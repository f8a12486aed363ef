title: Members connected as a chain
incident: dledger 25
steps:
  - only: [A-B, B-L, L-C, C-D]
finds: leaderless member
repair: relay over members
