"""Compiled loops for all tests of this folder, also where nobody ran ``make test`` before."""

from tests.unit.mptcp.kernels import _loops_compiled as _loops_compiled
