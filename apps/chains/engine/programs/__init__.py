"""Manifests that describe how an unmodified program runs as an NF. See docs/chains/programs.md."""
