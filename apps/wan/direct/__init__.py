"""Direct tunnels between branches."""
