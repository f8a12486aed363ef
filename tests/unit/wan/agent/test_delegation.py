"""Leases of prefixes as servers send them, and what a gateway makes of them."""

import os
import struct
import time
from dataclasses import replace
from ipaddress import ip_network
from types import SimpleNamespace

import pytest

from apps.wan.formats.lan_ipv6 import openings
from apps.wan.formats.lan_spec import LanSpec, StaticRoute
from apps.wan.internet.engine.policy import ipv6_targets
from apps.wan.lan.agent.delegation.client import DelegationClient
from apps.wan.lan.agent.delegation.leases import parse_lease
from apps.wan.lan.agent.networks.dnsmasq import dhcp_lines
from apps.wan.manifest import MANIFEST
from apps.wan.zones.agent.counterparts import Counterparts
from apps.wan.zones.agent.rules import Site
from apps.wan.zones.agent.verdicts import GATEWAY, End, Opened, Policy
from apps.wan.zones.engine.rules import Endpoint
from nfvportal.common.inputs.records import record

OLD, NEW = "2001:db8:a::/56", "2001:db8:c::/56"


def option(code, value):
    return struct.pack("!HH", code, len(value)) + value


def reply(*leases):
    prefixes = b"".join(
        option(26, struct.pack("!IIB", *times, ip_network(prefix).prefixlen) + ip_network(prefix)[0].packed)
        for prefix, *times in leases
    )
    return b"\7xid" + option(1, b"client") + option(25, bytes(12) + option(13, b"\0\0") + prefixes)


@pytest.mark.parametrize(
    ("leases", "expected"),
    [
        ([(OLD, 0, 7200), (NEW, 1800, 3600)], NEW),
        ([(OLD, 0, 7200)], OLD),
        ([(OLD, 0, 0)], None),
        ([("fd00::/56", 9000, 9000), (NEW, 1800, 3600)], NEW),
        ([("2001:db8::/80", 1800, 3600), ("2000::/3", 1800, 3600)], None),
        ([], None),
    ],
)
def test_the_usable_prefix_of_a_reply(leases, expected):
    lease = parse_lease(reply(*leases))
    assert (lease and lease.prefix) == expected


def test_a_cut_reply_has_no_prefix():
    whole = reply((OLD, 1800, 3600))
    assert not any(parse_lease(whole[:end]) for end in range(len(whole)))


def test_a_prefix_outlasts_a_rewrite_and_a_step_of_the_clock_but_not_its_lifetime(tmp_path, monkeypatch):
    client, path = DelegationClient(tmp_path), tmp_path / "wan1.lease6"
    assert client.prefix() == ""
    path.write_bytes(reply((OLD, 1800, 3600)))
    assert client.prefix() == OLD
    with monkeypatch.context() as patch:
        patch.setattr(time, "time", lambda: 2**32)
        assert client.prefix() == OLD
    path.write_bytes(b"")
    assert client.prefix() == OLD
    path.write_bytes(reply((NEW, 1800, 3600)))
    os.utime(path, (0, time.time() - 3601))
    assert client.prefix() == ""


def site(*rules):
    network = {"name": "lan", "interface": "lan0", "address": "10.1.1.1/24", "address6": "fd00:1::1/64"}
    network["dhcp"] = {"first": "10.1.1.100", "last": "10.1.1.199", "lease_minutes": 60}
    host = {
        "mac": "02:00:00:00:00:25",
        "address": "10.1.1.25",
        "ipv6_suffix": "::25",
        "ipv6_open_ports": "tcp:25",
    }
    lan = {"networks": [network | {"delegated": "2001:db8:a:1::1/64"}], "reservations": [host]}
    return record(LanSpec)("lan", lan | {"rules": list(rules), "sites": {"own": ["10.1.1.0/24"]}})


def test_only_a_global_address_has_open_ports():
    assert [(each.address, str(each.service)) for each in openings(site())] == [
        ("2001:db8:a:1::25", "tcp:25")
    ]


@pytest.mark.parametrize(
    ("endpoint", "allowed", "is_denied", "spared"),
    [
        (("prefix", "10.0.0.0/8"), ["2001:db8:a:1::/64"], True, []),
        (("site", "own"), ["2001:db8:a:1::/64"], True, []),
        (("range", "10.1.1.20-10.1.1.29"), ["2001:db8:a:1::25"], True, []),
        (("prefix", "10.1.1.7/32"), [], True, ["fd00:1::25", "2001:db8:a:1::25"]),
        (("prefix", "10.1.2.7/32"), [], False, []),
        (("any",), [], False, []),
    ],
)
def test_what_ipv4_addresses_stand_for(endpoint, allowed, is_denied, spared):
    def implied(**use):
        return tuple(map(list, Counterparts(site(), []).of(Endpoint(*endpoint), **use)))

    assert implied(is_denial=False, is_source=True) == (allowed, [], [])
    assert implied(is_denial=True, is_source=True) == ([], [], ["lan0"] * is_denied)
    own = ["2001:db8:a:1::/64", "fd00:1::/64"]
    assert implied(is_denial=True, is_source=False) == (own * is_denied, spared, [])


@pytest.mark.parametrize(
    ("named", "denied"),
    [
        ("10.2.1.7/32", ["fd00:2:1::7"]),
        ("10.2.0.0/15", ["fd00:2:1::7", "fd00:3:1::7"]),
        ("10.9.0.7/32", ["fd00:9::7"]),
        ("10.1.1.7/32", []),
        ("192.0.2.7/32", []),
    ],
)
def test_a_denial_of_hosts_behind_a_tunnel_or_router_takes_the_ipv6_prefixes_there(named, denied):
    routes = StaticRoute("10.9.0.0/24", "10.1.1.2"), StaticRoute("fd00:9::/64", "fd00:1::2")
    branches = [
        SimpleNamespace(side="b", branch_prefixes=(f"10.{at}.1.0/24", f"fd00:{at}:1::/64")) for at in (2, 3)
    ]
    counterparts = Counterparts(replace(site(), routes=routes), branches)
    for is_source in (True, False):
        implied = counterparts.of(Endpoint("prefix", named), is_denial=True, is_source=is_source)
        assert [
            each for each in ("fd00:2:1::7", "fd00:3:1::7", "fd00:9::7") if implied.has(each, "")
        ] == denied


def test_hosts_are_not_told_of_a_resolver_address_that_refuses_them():
    def is_advertised(*rules):
        return "[fd00:1::1]" in "".join(dhcp_lines(site(*rules), "4,1800"))

    assert is_advertised("deny 10.1.1.0/24 to internet")
    assert not is_advertised("deny 10.1.1.7 to internet")
    assert is_advertised("allow fd00:1::9 to internet", "deny 10.1.1.7 to internet")


def test_a_preview_knows_that_a_denial_by_ipv4_address_ends_ipv6_connections():
    opened = Opened(End("2001:db8:a:1::9999", "lan0"), End("2001:db8:ff::6", "wan1"), "tcp", 443)
    assert Policy(Site(site("deny 10.1.2.7 to internet"), [])).allows(opened)
    assert not Policy(Site(site("deny 10.1.1.7 to internet"), [])).allows(opened)
    query = Opened(End("fd00:1::9999", "lan0"), End("fd00:1::1", GATEWAY), "udp", 53)
    assert Policy(Site(site("deny 10.1.2.7 to internet"), [])).allows(query)
    assert not Policy(Site(site("deny 10.1.1.7 to internet"), [])).allows(query)


def test_each_default_target_is_also_pinged_over_ipv6():
    defaults = MANIFEST.settings["INTERNET_TARGETS"].default.split(",")
    assert len(ipv6_targets(defaults, ())) == len(defaults)
