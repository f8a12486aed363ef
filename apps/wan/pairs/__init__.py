"""Site pairs: tunnels, probes and failover between two gateways."""
