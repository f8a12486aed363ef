"""Internet access: NAT, failover and balancing."""
