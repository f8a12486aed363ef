"""IPv6 prefixes that providers delegate."""
