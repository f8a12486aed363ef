"""Explains what the devices of a site do with a packet. Apps add their stages through their manifests."""
