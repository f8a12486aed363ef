"""Stalled peer connections are reset, and no others."""

import select
import socket
from contextlib import ExitStack
from unittest.mock import patch

import pytest

from apps.cluster.agent.probes import tcp_sockets
from apps.cluster.agent.relay.repair_watch import request_of, stalled_reset
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import run_command
from tests.device.in_namespace import in_namespace, ip
from tests.support.waiting import wait_until

OWN, PEER, OTHER = "127.0.0.2", "127.0.0.3", "127.0.0.4"


def check_resets() -> None:
    ip("link set lo up")
    with ExitStack() as stack:
        servers = {
            port: stack.enter_context(
                socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
            )
            for port in (2379, 2380)
        }

        def connect(start: str, end: str, port: int) -> socket.socket:
            client = stack.enter_context(socket.create_connection((end, port), source_address=(start, 0)))
            accepted = stack.enter_context(servers[port].accept()[0])
            return client if start == OWN else accepted

        ends = {
            "sending": connect(OWN, PEER, 2380),
            "receiving": connect(PEER, OWN, 2380),
            "client": connect(PEER, OWN, 2379),
            "other peer": connect(OWN, OTHER, 2380),
        }

        def ended() -> set[str]:
            return {name for name, end in ends.items() if select.select([end], [], [], 0)[0]}

        run_command(
            [
                "nft",
                "add table ip cut; add chain ip cut in { type filter hook input priority 0; policy drop; }",
            ]
        )
        for name in ends.keys() - {"receiving"}:
            ends[name].send(b"x")
        wait_until(lambda: stalled_reset((PEER, 2380), 2380, was_cut=False), "TCP backs off", every_s=0.1)
        assert ended() == {"sending"}
        ends.pop("sending").close()
        wait_until(lambda: stalled_reset((PEER, 2380), 2380, was_cut=True), "the other is idle", every_s=0.1)
        assert ended() == {"receiving"}


@in_namespace
def test_only_stalled_peer_connections_are_reset() -> None:
    check_resets()


@in_namespace
def test_reset_on_a_kernel_that_rejects_sock_destroy() -> None:
    with patch.object(tcp_sockets, "SOCK_DESTROY", 99):
        check_resets()


@pytest.mark.parametrize("change", [{"id": "1"}, {"cut": "b"}, {"for_s": 1e9}])
def test_bad_requests_name_the_field(change: dict[str, object]) -> None:
    with pytest.raises(InvalidInputError, match=f"verify.{next(iter(change))}"):
        request_of({"id": 1, "cut": [], "for_s": 15} | change)
