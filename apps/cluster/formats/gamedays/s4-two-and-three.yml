title: Two groups, connected only across the groups
steps:
  - only: [L-B, L-C, L-D, A-B, A-C, A-D]
finds: leaderless member
repair: relay over members
