"""A chain with one inspecting NF, and Multipath TCP hosts on both sides of a ``Box``."""

import random

import pytest

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance, ServiceTime
from tests.bed.inline import CLIENT, CLIENT_6, SERVER, SERVER_6
from tests.bed.network import ip
from tests.support.split_marker import PARAMS, Hosts, needs_suricata

ENGINES = [
    pytest.param("", id="built-in"),
    pytest.param("suricata_", id="suricata", marks=needs_suricata),
]


def chain_with(type_, *, is_mptcp_aware=True, name="inspect"):
    profile = CATALOGUE[type_[-3:]].profile
    nf = NfInstance(name, type_, profile, ServiceTime(10), PARAMS[type_], is_mptcp_aware=is_mptcp_aware)
    return Chain("edge", (nf,), 1000)


def hosts_of(box, *, is_ipv6=False):
    first, server = (CLIENT_6, SERVER_6) if is_ipv6 else (CLIENT, SERVER)
    ip(box.client, f"address replace {first}1/{'64 nodad' if is_ipv6 else 24} dev eth0")
    return Hosts(box.client, box.server, (first, f"{first}1"), server, random.Random(36))
