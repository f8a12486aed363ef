title: No member reaches a quorum
steps:
  - only: [L-A, B-C]
finds: no quorum connected
