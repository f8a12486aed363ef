"""Probes over real interfaces: only from the peer, only on their link, with the kernel's arrival time."""

import socket
import time

import pytest

from apps.wan.formats.pair_spec import GatewayLink
from nfvportal.agent.probe_socket import SO_TIMESTAMPNS, Arrivals, ProbeSocket
from nfvportal.common.errors import InvalidInputError
from tests.bed.network import (
    HERE,
    add_machines,
    attach,
    ip,
    socket_of,
)
from tests.device.in_namespace import in_namespace
from tests.support.waiting import wait_until

PORT = 4785


def add_peer() -> None:
    """Add a machine at the other end of two wires."""
    add_machines("peer")
    for name, net in (("wan1", "192.0.2"), ("wan2", "198.51.100")):
        attach("peer", name, f"{net}.2/24", HERE, name, f"{net}.1", is_default=False)


def send(source: str, port: int, text: str, destination: str) -> None:
    with socket_of("peer", "udp", source, port) as sender:
        sender.sendto(text.encode(), (destination, PORT))


def link(number: int, net: str) -> GatewayLink:
    return GatewayLink(f"link{number}", f"wan{number}", f"{net}.1", f"{net}.2", 1)


@in_namespace
def test_only_the_peers_own_probes_of_this_link_are_taken() -> None:
    add_peer()
    first = ProbeSocket(link(1, "192.0.2"), PORT)
    second = ProbeSocket(link(2, "198.51.100"), PORT)
    ip("peer", "address add 192.0.2.9/24 dev wan1")
    started_s = time.monotonic()
    for source, port, text in (
        ("192.0.2.9", PORT, "another address"),
        ("192.0.2.2", PORT + 1, "another port"),
        ("192.0.2.2", PORT, "good"),
    ):
        send(source, port, text, "192.0.2.1")
    send("192.0.2.2", PORT, "astray", "198.51.100.1")
    arrived: list[tuple[float, bytes]] = []
    wait_until(lambda: arrived.extend(first.drain()) or arrived, "a probe arrives")
    assert [data for _, data in arrived] == [b"good"]
    assert started_s <= arrived[0][0] <= time.monotonic()
    assert second.drain() == []
    first.close()
    second.close()


def kernel_stamps_arrivals() -> bool:
    """The first socket that asks enables this only later. Until then, a datagram gets the time of its reading."""
    with socket_of(HERE, "udp", "127.0.0.1") as own:
        own.setblocking(False)
        own.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        arrivals = Arrivals(own)
        own.sendto(b"", own.getsockname())
        time.sleep(0.02)
        read_s = time.monotonic()
        return any(at_s < read_s - 0.01 for at_s, _, _ in arrivals.drain())


@in_namespace
def test_a_waiting_probe_keeps_the_time_at_which_it_arrived() -> None:
    add_peer()
    receiving = ProbeSocket(link(1, "192.0.2"), PORT)
    wait_until(kernel_stamps_arrivals, "the kernel notes when datagrams arrive")
    send("192.0.2.2", PORT, "early", "192.0.2.1")
    sent_by_s = time.monotonic()
    wait_until(lambda: time.monotonic() > sent_by_s + 0.2, "the reader is late")
    ((at_s, data),) = receiving.drain()
    assert data == b"early"
    assert at_s <= sent_by_s + 0.05
    receiving.close()


@in_namespace
def test_a_link_that_cannot_send_loses_the_probe_and_nothing_else() -> None:
    ip(HERE, "link add wan1 type veth peer name wan1-far", "address add 192.0.2.1/24 dev wan1")
    with pytest.raises(InvalidInputError, match=r"local: 203\.0\.113\.1 is not an address of this device"):
        ProbeSocket(GatewayLink("x", "wan1", "203.0.113.1", "192.0.2.2", 1), PORT)
    sending = ProbeSocket(link(1, "192.0.2"), PORT)
    sending.send(b"into the void")
    assert sending.drain() == []
    assert sending.fileno() > 0
    sending.close()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as free:
        free.bind(("192.0.2.1", PORT))


@pytest.mark.parametrize("wrong_by_s", [-3600, -0.001, 0.001, 3600])
@pytest.mark.parametrize("is_set_before", [True, False])
def test_a_wall_clock_that_is_set_moves_no_arrival_out_of_its_time(
    monkeypatch: pytest.MonkeyPatch, wrong_by_s: float, is_set_before: bool
) -> None:
    """The machine's clock is not ours to set: what we read differs from it before the arrival, or after it."""
    right = time.time
    sender, listener = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with sender, listener, monkeypatch.context() as patch:
        listener.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        patch.setattr(time, "time", lambda: right() + wrong_by_s * is_set_before)
        arrivals, sent_s = Arrivals(listener), time.monotonic()
        sender.send(b"probe")
        patch.setattr(time, "time", lambda: right() + wrong_by_s * (not is_set_before))
        ((at_s, _, _),) = arrivals.drain()
    assert sent_s - 1e-6 <= at_s <= time.monotonic()
