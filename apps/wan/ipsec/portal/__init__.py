"""IPsec peers in the portal."""
