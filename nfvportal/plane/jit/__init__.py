"""The JIT pipeline: declares, compiles, caches and loads kernels. See ``../README.md``."""
