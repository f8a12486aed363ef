"""The firewall between LAN networks, other sites, the Internet and the gateway itself."""
