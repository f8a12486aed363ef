"""nfvportal: the core that the apps plug into. Imports nothing, so that engines stay light."""

__version__ = "0.12.0"
