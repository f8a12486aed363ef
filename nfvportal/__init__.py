"""nfvportal: the core that the apps plug into. It imports nothing, so that engines stay light."""

__version__ = "0.13.0"
