"""Deprecated; use ``nfvportal.datapath.plane.jit.kernels`` and ``nfvportal.datapath.plane.jit.builds.is_ready``."""

from types import ModuleType

from nfvportal.datapath.plane.jit.builds import is_ready
from nfvportal.datapath.plane.jit.kernels import compiled, inlined

__all__ = ["compiled", "inlined", "is_all_kept"]


def is_all_kept(package: ModuleType) -> bool:
    """Return whether the kernels of a package are compiled; if not, start their build."""
    return is_ready(f"{package.__name__}.warming")
