"""Link probing, failover, retransmission and the routes between sites."""
