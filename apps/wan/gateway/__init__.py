"""The role of a gateway and its spec, composed of the other features."""
