"""Padded SYNs on a real kernel."""

import socket

from apps.cluster.agent.probes.syn_probes import size_probe
from tests.device.in_namespace import in_namespace, ip


@in_namespace
def test_a_size_above_the_known_mtu_has_no_result_although_its_fragments_would_pass():
    ip("link set lo mtu 1300")
    with socket.create_server(("127.0.0.1", 0)) as server:
        results = [size_probe("127.0.0.1", server.getsockname(), size) for size in (1300, 1301)]
    assert results == [True, None]
