"""Relays in four kernels: members that lose each other reach each other over others, and only as long as asked."""

from itertools import permutations

import pytest

from apps.cluster.agent.relay.tunnel import relay_of, relays_apply
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.syscalls import write_sysctls
from tests.bed.network import HERE, add_machines, at, attach, ip, socket_of
from tests.device.in_namespace import in_namespace
from tests.support.waiting import PATIENCE_S

ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3", "d": "10.0.0.4"}
# Members in a row: a, c, b, d.
CUTS = (("a", "b"), ("a", "d"), ("c", "d"))
WAYS = {"a": {"b": "c", "d": "c"}, "b": {"a": "c"}, "c": {"d": "b"}, "d": {"a": "b", "c": "b"}}


def peers(own: str) -> dict[str, str]:
    return {name: address for name, address in ADDRESSES.items() if name != own}


@in_namespace
def test_packets_pass_over_members_to_the_other_end_of_a_row() -> None:
    add_machines(*ADDRESSES)
    sockets = {}
    # This namespace routes between them, except between some.
    write_sysctls({"net/ipv4/ip_forward": "1"})
    for number, (name, address) in enumerate(ADDRESSES.items(), 1):
        attach(name, "lan0", f"10.1.{number}.2/24", HERE, f"p{number}", f"10.1.{number}.1", is_default=False)
        ip(name, f"address add {address} dev lan0", f"route add default via 10.1.{number}.1 src {address}")
        ip(HERE, f"route add {address} via 10.1.{number}.2")
        sockets[name] = socket_of(name, "udp", address, 5000)
    for one, other in (*CUTS, *(cut[::-1] for cut in CUTS)):
        ip(HERE, f"rule add pref 10 from {ADDRESSES[one]} to {ADDRESSES[other]} blackhole")

    def passes(start: str, end: str, within_s: float = PATIENCE_S) -> bool:
        sockets[start].sendto(b"x" * 1400, (ADDRESSES[end], 5000))
        sockets[end].settimeout(within_s)
        try:
            return sockets[end].recvfrom(2000)[1] == (ADDRESSES[start], 5000)
        except TimeoutError:
            return False

    assert passes("a", "c")
    assert not passes("a", "b", within_s=0.3)
    shown = {}
    for _ in range(2):
        for name, over in WAYS.items():
            with at(name):
                relay = relay_of(3, ADDRESSES[name], peers(name), over)
                relays_apply({relay.name: relay})
            text = ip(name, "link", "-4 route show table all", "rule")  # the kernel adds IPv6 when it likes
            assert shown.setdefault(name, text) == text, "the same again changes nothing"
        for pair in permutations(ADDRESSES, 2):
            assert passes(*pair), pair
    for name in ADDRESSES:
        with at(name):
            relays_apply({})
        assert "nfvrelay" not in ip(name, "link", "route show table all", "rule")
    assert not passes("a", "b", within_s=0.3)


def test_only_members_with_addresses_relay() -> None:
    for others, over in ((peers("a"), {"b": "e"}), ({"b": "two.example"}, {})):
        with pytest.raises(InvalidInputError):
            relay_of(1, "10.0.0.1", others, over)
