"""Deprecated; use ``nfvportal.plane.jit.kernels`` and ``nfvportal.plane.jit.builds.is_ready``."""

from types import ModuleType

from nfvportal.plane.jit.builds import is_ready
from nfvportal.plane.jit.kernels import compiled, inlined

__all__ = ["compiled", "inlined", "is_all_kept"]


def is_all_kept(package: ModuleType) -> bool:
    """Return whether the kernels of a package are compiled; if not, start their build."""
    return is_ready(f"{package.__name__}.warming")
