"""The network-assisted Raft: its server, its client, and its kernel offloads."""
