"""The values of an IPsec peer, and the state of its tunnels."""
