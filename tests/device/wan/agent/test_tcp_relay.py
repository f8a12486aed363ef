"""Carried connections among each other, and those that wait to be needed."""

import asyncio
import contextlib
import socket
from pathlib import Path
from unittest.mock import patch

import pytest

from apps.wan.bonding.agent.proxy import relay as tcp_relay
from apps.wan.bonding.agent.proxy.relay import (
    IPPROTO_MPTCP,
    Carried,
    Spare,
    connect_as,
    open_socket,
    read_exactly,
)
from nfvportal.datapath.linux.capabilities import adds_send_buffers
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.support.waiting import PATIENCE_S


def _ends() -> tuple[socket.socket, socket.socket]:
    ends = socket.socketpair()
    for end in ends:
        end.setblocking(False)
    return ends


def test_a_fast_connection_leaves_others_their_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tcp_relay, "CHUNK_BYTES", 1)

    async def carry() -> int:
        """Return how much of the fast connection was carried when a later one got its byte."""
        carried = Carried()
        with contextlib.ExitStack() as closing:
            (fast, fast_in), (fast_out, fast_to), (slow, slow_in), (slow_out, slow_to) = (
                _ends() for _ in range(4)
            )
            for end in (fast, fast_in, fast_out, fast_to, slow, slow_in, slow_out, slow_to):
                closing.enter_context(end)
            fast.sendall(bytes(100))
            slow.sendall(b"1")
            ways = [
                asyncio.create_task(carried.relay(1, fast_in, fast_out)),
                asyncio.create_task(carried.relay(2, slow_in, slow_out)),
            ]
            await asyncio.get_running_loop().sock_recv(slow_to, 1)
            count = len(fast_to.recv(1000))
            for way in ways:
                way.cancel()
            await asyncio.gather(*ways, return_exceptions=True)
            return count

    assert asyncio.run(carry()) < 100


@pytest.mark.parametrize("protocol", [IPPROTO_MPTCP, socket.IPPROTO_TCP])
@in_namespace
def test_only_a_transfer_from_the_other_gateway_gets_a_wide_window(protocol: int) -> None:
    async def buffers_bytes() -> list[int]:
        """Return the receive buffer after a few bytes, after a transfer, and after one byte more."""
        loop, (sink, reader), found = asyncio.get_running_loop(), _ends(), []
        with sink, reader, open_socket(protocol) as listener, open_socket(protocol) as sender:
            listener.bind(("127.0.0.1", 5000))
            listener.listen()
            await loop.sock_connect(sender, listener.getsockname())
            with (await loop.sock_accept(listener))[0] as source:
                way = asyncio.create_task(Carried().relay(1, source, sink))
                for size in (10, 1000, 1):
                    await loop.sock_sendall(sender, bytes(size))
                    async with asyncio.timeout(PATIENCE_S):
                        await read_exactly(reader, size)
                    found.append(source.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF))
                way.cancel()
                await asyncio.gather(way, return_exceptions=True)
        return found

    with patch.object(tcp_relay, "TRANSFER_BYTES", 1000):  # too few for the kernel to widen anything itself
        is_wide = [size > 2 << 20 for size in asyncio.run(buffers_bytes())]
    # Both came with Linux 6.7.
    assert is_wide == [False, *[protocol == IPPROTO_MPTCP and adds_send_buffers()] * 2]


@in_namespace
def test_who_is_let_in_when_listening_ends_is_served() -> None:
    async def listen() -> int:
        carried, served = Carried(), []

        async def serve(connection: socket.socket) -> None:
            with connection:
                served.append(connection.getpeername())

        place = ("127.0.0.1", 5000)
        listening = asyncio.create_task(carried.listen(place, socket.IPPROTO_TCP, serve))
        await asyncio.sleep(0)
        clients = [socket.create_connection(place) for _ in range(3)]
        listening.cancel()
        await asyncio.gather(listening, return_exceptions=True)
        await asyncio.sleep(0)
        for client in clients:
            client.close()
        return len(served)

    assert asyncio.run(listen()) == 3


@in_namespace
def test_a_server_that_never_answers_is_given_up() -> None:
    add_wire("void", "10.9.0.1/24")
    ip("neighbour add 10.9.0.2 lladdr 02:00:00:00:00:01 dev void")
    tcp_relay.SERVER_WITHIN_S = 0.05  # type: ignore[misc]  # in a process of our own
    with pytest.raises(TimeoutError):
        asyncio.run(connect_as(("10.9.0.1", 5000), ("10.9.0.2", 80)))


def test_no_way_waits_for_ever_and_they_do_not_end_together(monkeypatch: pytest.MonkeyPatch) -> None:
    spare = Spare()
    monkeypatch.setattr(tcp_relay, "SPARE_S", -1)
    old = [_ends() for _ in range(3)]
    for way, _ in old:
        spare.add(way)
    monkeypatch.setattr(tcp_relay, "SPARE_S", 600)
    young, ended = _ends(), _ends()
    spare.add(young[0])
    spare.add(ended[0])
    ended[1].close()
    for left in (3, 2, 1, 1):
        spare.sort_out()
        assert len(spare) == left
    assert [way.fileno() for way, _ in (*old, ended)] == [-1] * 4
    assert spare.take() is young[0]
    for end in (*young, *(far for _, far in old)):
        end.close()


@in_namespace
def test_subflows_between_gateways_use_cubic_and_connections_to_hosts_the_machines_default() -> None:
    Path("/proc/sys/net/ipv4/tcp_congestion_control").write_text("reno")
    for protocol, name in ((IPPROTO_MPTCP, b"cubic"), (socket.IPPROTO_TCP, b"reno")):
        with open_socket(protocol) as made:
            assert made.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0") == name


@in_namespace
def test_a_kernel_that_rejects_a_tuning_option_still_carries() -> None:
    with patch.dict(tcp_relay._MPTCP_TUNING, {socket.TCP_QUICKACK: 1, 9999: 1}):
        open_socket(IPPROTO_MPTCP).close()
