"""The ways to run an NF on a chain server: compiled, from a Python package, or as an unmodified program."""
