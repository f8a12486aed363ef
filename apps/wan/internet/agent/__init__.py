"""Internet access: break-out, NAT, the inbound firewall, and the return path of inbound connections."""
