"""The portal's side of agents: sessions, telemetry, updates, and the pages of devices."""
