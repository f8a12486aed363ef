title: Members connected as a ring
steps:
  - only: [L-A, A-B, B-C, C-D, D-L]
finds: leaderless member
repair: relay over members
