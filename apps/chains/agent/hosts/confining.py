"""Confines the process of an NF. It is apart from ``confinement.py``, which must load without numba."""

from dataclasses import replace

from nfvportal.datapath.linux.confinement import Confinement
from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.datapath.plane.jit.kernels import load_all


def confine(confinement: Confinement | None) -> None:
    """Confine the calling child process, unless its NF runs unconfined."""
    if confinement is not None:
        load_all()  # afterwards, nothing can be compiled into the cache
        replace(confinement, reads=(*confinement.reads, str(cache_directory()))).apply()
