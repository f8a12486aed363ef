"""BGP with the routers of a site's LAN."""
