"""WireGuard and VXLAN tunnels, and the rule that site traffic leaves an Internet uplink only inside them."""
