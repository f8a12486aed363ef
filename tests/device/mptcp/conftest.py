"""Fixtures of the tests of ``mptcp``."""

from tests.unit.mptcp.kernels import _loops_compiled as _loops_compiled
