"""What all roles of ``chains`` share: their specs, paths, and the process of a forwarder."""
