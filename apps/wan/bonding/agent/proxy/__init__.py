"""The TCP proxy, which carries plain TCP over all links."""
