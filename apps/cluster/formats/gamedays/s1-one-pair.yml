title: The leader and one follower are disconnected
incident: etcd 8129
steps:
  - cut: [L-A]
finds: leaderless member
repair: relay over members
