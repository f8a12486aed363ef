"""Relays in four kernels: members that lose each other reach each other over others, and only as long as asked."""

import os
import socket
from itertools import permutations

import pytest

from apps.cluster.agent.relay.tunnel import relay_of, relays_apply
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.syscalls import inside_network, new_network, write_sysctls
from tests.device.in_namespace import in_namespace, ip
from tests.unit.cluster.kernels import batch

ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3", "d": "10.0.0.4"}
# Members in a row: a, c, b, d.
CUTS = (("a", "b"), ("a", "d"), ("c", "d"))
WAYS = {"a": {"b": "c", "d": "c"}, "b": {"a": "c"}, "c": {"d": "b"}, "d": {"a": "b", "c": "b"}}


def peers(own: str) -> dict[str, str]:
    return {name: address for name, address in ADDRESSES.items() if name != own}


@in_namespace
def test_packets_pass_over_members_to_the_other_end_of_a_row() -> None:
    spaces = {name: new_network() for name in ADDRESSES}
    # A switch that routes between them, but has no rule for packets between some.
    batch("link set lo up\n")
    for number, (name, space) in enumerate(spaces.items(), 1):
        batch(f"link add p{number} type veth peer name lan0 netns /proc/{os.getpid()}/fd/{space}\n")
        batch(f"link set p{number} up\naddress add 10.1.{number}.1/24 dev p{number}\n")
        with inside_network(space):
            batch(
                f"link set lan0 up\naddress add 10.1.{number}.2/24 dev lan0\naddress add {ADDRESSES[name]} dev lan0\n"
            )
            batch(f"route add default via 10.1.{number}.1 src {ADDRESSES[name]}\n")
        batch(f"route add {ADDRESSES[name]} via 10.1.{number}.2\n")
    write_sysctls({"net/ipv4/ip_forward": "1"})
    for one, other in (*CUTS, *(cut[::-1] for cut in CUTS)):
        batch(f"rule add pref 10 from {ADDRESSES[one]} to {ADDRESSES[other]} blackhole\n")
    sockets = {}
    for name, space in spaces.items():
        with inside_network(space):
            sockets[name] = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            sockets[name].bind((ADDRESSES[name], 5000))
            sockets[name].settimeout(0.3)

    def passes(start: str, end: str) -> bool:
        sockets[start].sendto(b"x" * 1400, (ADDRESSES[end], 5000))
        try:
            return sockets[end].recvfrom(2000)[1] == (ADDRESSES[start], 5000)
        except TimeoutError:
            return False

    assert passes("a", "c")
    assert not passes("a", "b")
    shown = {}
    for _ in range(2):
        for name, over in WAYS.items():
            with inside_network(spaces[name]):
                relay = relay_of(3, ADDRESSES[name], peers(name), over)
                relays_apply({relay.name: relay})
                text = (
                    ip("link") + ip("-4 route show table all") + ip("rule")
                )  # the kernel adds IPv6 when it likes
            assert shown.setdefault(name, text) == text, "the same again changes nothing"
        for pair in permutations(ADDRESSES, 2):
            assert passes(*pair), pair
    for name in ADDRESSES:
        with inside_network(spaces[name]):
            relays_apply({})
            assert "nfvrelay" not in ip("link") + ip("route show table all") + ip("rule")
    assert not passes("a", "b")


def test_only_members_with_addresses_relay() -> None:
    for others, over in ((peers("a"), {"b": "e"}), ({"b": "two.example"}, {})):
        with pytest.raises(InvalidInputError):
            relay_of(1, "10.0.0.1", others, over)
