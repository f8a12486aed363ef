"""The site's own networks: their interfaces, DHCP and DNS, and routes that keep them apart from a modem's."""
