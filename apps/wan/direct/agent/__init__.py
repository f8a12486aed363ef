"""The gateway's end of direct tunnels."""
