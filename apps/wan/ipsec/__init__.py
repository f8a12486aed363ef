"""IPsec tunnels to the firewalls of other firms and to clouds."""
