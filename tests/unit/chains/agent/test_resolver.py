"""What the classifier sends and keeps of ARP and neighbour discovery, and when."""

from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apps.chains.agent.classifier.fast.next_hops import own_mac
from apps.chains.agent.classifier.matching import EGRESS, INGRESS
from apps.chains.agent.classifier.neighbours import REFRESH_S, TRIES, Resolver
from apps.chains.engine.packets.resolution import Resolution, reply_frame, request_frame, resolution_of
from apps.chains.engine.plane.addresses import ChainAddress
from tests.unit.chains.agent.fast.next_hop_bench import BACK, HOST, OTHER, ROUTER, THERE, WEB, Bench, frame

PUBLIC, GATEWAY = ip_address("203.0.113.5").packed, ip_address("203.0.113.254").packed
TAG = bytes.fromhex("81000005")
FAMILIES = pytest.mark.parametrize("net", [bytes((10, 0, 0)), b"\xfd" + bytes(14)], ids=["IPv4", "IPv6"])


class Wire:
    """A resolver, and the messages that it sent at each side."""

    def __init__(self, *addresses: ChainAddress) -> None:
        self.bench = Bench(*addresses)
        self._sent: list[tuple[int, bytes]] = []
        self.resolver = Resolver(self.bench.plane.host_tables, lambda *sent: self._sent.append(sent))
        self.resolver.follow(addresses, 0.0)

    def sent(self, side: int) -> list[Resolution]:
        """Return what was sent at a side since the last call for any side."""
        found = [resolution_of(data) for at, data in self._sent if at == side]
        self._sent.clear()
        return [one for one in found if one is not None]

    def run(self, first_s: int, last_s: int) -> None:
        """Let time pass."""
        for now_s in range(first_s, last_s + 1):
            self.resolver.tick(now_s)


def test_a_public_address_is_announced_twice_and_resolves_on_the_egress_side_alone() -> None:
    wire, ours = Wire(ChainAddress(BACK, PUBLIC)), own_mac(PUBLIC)
    wire.resolver.follow([ChainAddress(BACK, PUBLIC)], 0.5)
    wire.run(1, 9)
    assert wire.sent(EGRESS) == [Resolution(True, PUBLIC, ours, PUBLIC)] * 2
    request = request_frame(GATEWAY, ROUTER, PUBLIC, TAG)
    assert wire.resolver.take(EGRESS, request, 10)
    assert wire.sent(EGRESS) == [Resolution(False, PUBLIC, ours, GATEWAY, TAG)]
    assert not wire.resolver.take(INGRESS, request, 10)
    assert not wire.resolver.take(EGRESS, request_frame(PUBLIC, ROUTER, PUBLIC), 10)
    assert not wire.resolver.take(EGRESS, request_frame(GATEWAY, ROUTER, bytes((10, 0, 0, 1))), 10)
    wire.resolver.follow([], 11)
    assert not wire.resolver.take(EGRESS, request, 11)
    assert (wire.sent(EGRESS), wire.resolver.state()["responding"]) == ([], {})


def test_a_host_that_was_not_learnt_is_asked_for_as_after_a_restart() -> None:
    wire = Wire(ChainAddress(BACK, PUBLIC))
    assert wire.bench.reply("10.0.0.1", own_mac(PUBLIC)) == []
    wire.run(1, 3)
    (request,) = wire.sent(INGRESS)
    assert request.target == bytes((10, 0, 0, 1))
    assert wire.resolver.take(INGRESS, reply_frame(request, HOST), 3)
    assert wire.bench.reply("10.0.0.1", own_mac(PUBLIC)) == [frame(WEB, "10.0.0.1", ROUTER, HOST)]


@FAMILIES
def test_a_virtual_address_resolves_while_a_backend_does(net: bytes) -> None:
    client, vip, backend = (net + bytes((number,)) for number in (1, 100, 21))
    wire, asking = Wire(ChainAddress(THERE, vip, (backend,))), request_frame(client, HOST, vip, TAG)
    wire.run(1, 20)
    assert wire.sent(EGRESS) == [Resolution(True, vip, own_mac(vip), backend)] * (TRIES + 1)
    assert not wire.resolver.take(INGRESS, asking, 20)
    (request,) = wire.sent(EGRESS)
    assert request.tags == TAG, "the backend is looked for in the client's VLAN"
    assert wire.resolver.take(EGRESS, reply_frame(request, OTHER), 20)
    assert wire.resolver.take(INGRESS, asking, 20)
    assert wire.sent(INGRESS) == [Resolution(False, vip, own_mac(vip), client, TAG)]
    wire.run(21, 22)
    assert [one.sender for one in wire.sent(INGRESS)] == [vip] * 2
    wire.run(23, 20 + int(REFRESH_S) + TRIES)
    assert not wire.resolver.take(INGRESS, asking, 60)
    assert wire.resolver.state()["unresolved"] == [str(ip_address(backend))]


@FAMILIES
@given(at=st.integers(0, 89), byte=st.integers(0, 255), size=st.integers(0, 90))
def test_damaged_messages_raise_nothing(net: bytes, at: int, byte: int, size: int) -> None:
    whole = request_frame(net + b"\1", HOST, net + b"\2", TAG)
    message = resolution_of((whole[:at] + bytes((byte,)) + whole[at + 1 :])[:size])
    assert message is None or resolution_of(reply_frame(message, OTHER)) is not None
