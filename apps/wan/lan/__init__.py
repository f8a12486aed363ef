"""Networks, DHCP, DNS and hosts."""
