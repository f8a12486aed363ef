"""Compiles the MPTCP kernels if no earlier run has."""

import pytest

from apps.mptcp import engine
from nfvportal.datapath.plane.jit.builds import wait_until_ready


@pytest.fixture(scope="session", autouse=True)
def _loops_compiled() -> None:
    wait_until_ready(engine.KERNEL_SET)
