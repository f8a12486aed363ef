"""An example network function for nfvportal."""
