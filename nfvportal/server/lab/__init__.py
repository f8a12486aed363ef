"""The command ``nfvportal lab``."""
