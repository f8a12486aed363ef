"""The firewall towards providers."""
