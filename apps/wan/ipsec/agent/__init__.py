"""IPsec peers on a gateway: strongSwan, interfaces, routes and rules."""
