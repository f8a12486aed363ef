"""What tests of the kernel's help share."""

import os

import pytest

from apps.cluster.agent.raft.wire import Wire
from nfvportal.datapath.linux.bpf import shared_memory
from tests.device.cluster.agent.raft_bed import KEY


def skip_without_programs() -> None:
    """Skip a test where the kernel takes no programs from this process."""
    try:
        descriptor, _ = shared_memory("nfv_probe", 8)
    except OSError as error:
        pytest.skip(f"the kernel takes no programs from this user: {error.strerror}")
    os.close(descriptor)


def introduced(names: tuple[str, ...]) -> list[Wire]:
    """Return members' sockets that know each other's starts."""
    wires = [Wire(name, KEY, start) for start, name in enumerate(names, 1)]
    for wire in wires:
        for name in names:
            if name != wire.name:
                wire.hello(name)
    for wire in wires * 3:
        wire.receive()
        wire.refused.clear()
    return wires
