"""The firewall of a gateway: towards its providers, and between its branches."""
