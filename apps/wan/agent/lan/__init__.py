"""The site's own networks: DHCP, and routes that keep them apart from a modem's."""
