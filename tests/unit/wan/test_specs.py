"""What gateways, hosts and senders shall do: each side's part, any number of branches, and what is wrong in words."""

from pkgutil import resolve_name
from typing import Any

import pytest
from cryptography.fernet import Fernet
from django.db import connection
from django.test.utils import CaptureQueriesContext

from apps.wan.bonding.agent.host import parse_host_spec
from apps.wan.bonding.portal.host_specs import host_spec, traffic_spec
from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.gateway.portal.specs import PROBES_PER_S, gateway_spec, probe_interval_ms
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet, WanLink
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Link
from tests.unit.wan.branches import branches_make, device_make, headquarters_make

pytestmark = pytest.mark.django_db


def _device(name: str) -> Device:
    return Device.objects.get(name=name)


def _pairs(name: str) -> list[dict[str, Any]]:
    spec = gateway_spec(_device(name))
    assert spec is not None
    return list(spec["pairs"])


def test_sides_are_mirror_images(pair: SitePair) -> None:
    (a,), (b,) = _pairs("gw-a"), _pairs("gw-b")
    assert (a["number"], a["name"], a["side"], b["side"]) == (pair.pk, "branch-hq", "a", "b")
    assert a["links"][0] == {
        "name": "fiber", "interface": "wan-fiber", "local": "192.0.2.1", "peer": "192.0.2.2", "rate_bps": 50_000_000,
    }  # fmt: skip
    assert b["links"] == [{**link, "local": link["peer"], "peer": link["local"]} for link in a["links"]]
    assert (a["remote_prefixes"], b["remote_prefixes"]) == (["10.2.0.0/24"], [])
    assert {name for name in a if a[name] != b[name]} == {"side", "links", "remote_prefixes"}
    assert (a["epoch"], a["map"], a["home"]) == (1, *[{"1": "fiber", "2": "dsl", "3": "lte"}] * 2)


def test_headquarters_has_every_branch_and_a_branch_its_own() -> None:
    hq = headquarters_make()
    assert gateway_spec(hq) is None
    branches_make([1, 2, 3], hq)
    assert [pair["name"] for pair in _pairs("hq-gw")] == ["b1-hq", "b2-hq", "b3-hq"]
    assert [link["peer"] for link in _pairs("hq-gw")[1]["links"]] == ["172.31.1.2", "172.30.1.2"]
    assert [pair["name"] for pair in _pairs("b2-gw")] == ["b2-hq"]


@pytest.mark.slow
def test_agents_understand_two_hundred_pairs() -> None:
    hq = headquarters_make()
    branches_make(range(1, 201), hq)
    SitePair.objects.filter(name="b7-hq").update(
        probe_interval_ms=400, probe_multiplier=4, probe_port=4000, hold_base_s=2, hold_max_s=30
    )
    asked = {pair.name: pair.spec for pair in parse_gateway_spec(gateway_spec(hq) or {})}
    assert (len(asked), None in asked.values()) == (200, False)
    spec = asked["b7-hq"]
    assert spec is not None
    assert (spec.detector.interval_ms, spec.detector.multiplier, spec.probe_port) == (400, 4, 4000)
    assert (spec.detector.hold_base_s, spec.detector.hold_max_s, spec.is_rerouting) == (2, 30, True)


def test_number_of_queries_does_not_grow_with_the_branches() -> None:
    hq = headquarters_make()
    branches_make([1], hq)
    few = [_queries(function, device) for function, device in ASKED]
    branches_make(range(2, 51), hq)
    assert [_queries(function, device) for function, device in ASKED] == few
    assert max(few) <= 27


def test_sweep_asks_as_little_for_many_gateways_and_finds_what_nobody_marked() -> None:
    branches_make(range(1, 21), headquarters_make())
    Device.objects.filter(roles=["wan.host"]).delete()
    devices_reconcile()
    with CaptureQueriesContext(connection) as queries:
        assert devices_reconcile() == 21
    assert len(queries) <= 34
    Link.objects.filter(name="b2-dsl").update(capacity_bps=1_000_000)
    DesiredState.objects.filter(device__name="b3-gw").update(problem="of the past")
    Device.objects.filter(name="b4-gw").update(roles=[])
    devices_reconcile()
    changed = DesiredState.objects.filter(revision=2).values_list("device__name", flat=True)
    assert set(changed) == {"hq-gw", "b2-gw", "b4-gw"}
    assert not DesiredState.objects.exclude(problem="").exists()


ASKED = (
    (gateway_spec, "hq-gw"),
    (gateway_spec, "b1-gw"),
    (host_spec, "b1-host"),
    (host_spec, "hq-host"),
)


def _queries(function: Any, name: str) -> int:
    device = _device(name)
    with CaptureQueriesContext(
        connection,
    ) as queries:
        assert function(device)
    return len(queries)


def test_pair_that_is_incomplete_says_so_and_the_others_go_on() -> None:
    hq = headquarters_make()
    branches_make([1, 2, 3, 4], hq)
    Interface.objects.filter(device__name="b1-gw", name="wan1").update(addresses=["2001:db8::1/64"])
    WanLink.objects.filter(pair__name="b2-hq").delete()
    SitePair.objects.filter(name="b3-hq").update(probe_key_sealed="of a key that was removed")
    pairs = _pairs("hq-gw")
    assert [pair.get("problem", "") for pair in pairs] == [
        "interface b1-gw:wan1: needs an IPv4 address in the inventory",
        "site pair b2-hq: needs at least one link and one virtual subnet",
        "no key in FIELD_KEYS decrypts this secret; was a key removed too early?",
        "",
    ]
    assert pairs[0].keys() == {"number", "name", "problem"}
    assert len(pairs[3]["links"]) == 2


def test_a_start_replaces_a_probe_key_only_if_that_is_lost(pair, settings):
    def key_after_start():
        for name in registry().seeds:
            resolve_name(name)()
        (key,) = {_pairs(gateway)[0]["probe"]["key"] for gateway in ("gw-a", "gw-b")}
        return key

    key = _pairs("gw-a")[0]["probe"]["key"]
    settings.FIELD_KEYS = [Fernet.generate_key().decode(), *settings.FIELD_KEYS]
    assert key_after_start() == key
    settings.FIELD_KEYS = settings.FIELD_KEYS[:1]
    assert key != key_after_start() == key_after_start()


def test_link_that_was_renamed_leaves_its_subnets_at_home_until_the_next_map(pair: SitePair) -> None:
    Link.objects.filter(name="fiber").update(name="fibre")
    assert _pairs("gw-a")[0]["map"] == {"1": "fibre", "2": "dsl", "3": "lte"}


def test_addresses_of_one_network_belong_together(pair: SitePair) -> None:
    Interface.objects.filter(device__name="gw-a", name="wan-fiber").update(
        addresses=["2001:db8::1/64", "198.51.100.9/24", "192.0.2.1/30"]
    )
    assert _pairs("gw-a")[0]["links"][0]["local"] == "192.0.2.1"
    assert _pairs("gw-b")[0]["links"][0]["peer"] == "192.0.2.1"


def test_both_ends_probe_at_one_pace_however_many_links_one_of_them_has() -> None:
    hq = headquarters_make()
    branches_make(range(1, 12), hq)
    paces = {pair["probe"]["interval_ms"] for name in ("hq-gw", "b1-gw", "b11-gw") for pair in _pairs(name)}
    assert paces == {20}, "22 links at the headquarters"


@pytest.mark.parametrize("wanted_ms", [1, 7.5, 10, 30, 1000])
def test_pace_keeps_the_budget_in_coarse_steps(wanted_ms: float) -> None:
    paces = [probe_interval_ms(wanted_ms, count) for count in range(2001)]
    assert all(1000 * count / pace <= PROBES_PER_S for count, pace in enumerate(paces))
    assert min(paces) == wanted_ms
    assert paces == sorted(paces)
    assert len(set(paces)) <= 8


def test_host_keeps_its_number_in_every_subnet(pair: SitePair) -> None:
    VirtualSubnet.objects.filter(index=2).update(prefix="10.1.2.0/25")
    spec = host_spec(_device("branch-host"))
    assert spec == {
        "interface": "lan0",
        "addresses": [
            {"index": 1, "address": "10.1.1.10/24", "gateway": "10.1.1.1"},
            {"index": 2, "address": "10.1.2.10/25", "gateway": "10.1.2.1"},
            {"index": 3, "address": "10.1.3.10/24", "gateway": "10.1.3.1"},
        ],
        "subflow_limit": 8,
        "add_addr_accepted": 8,
    }
    assert len(parse_host_spec(spec).addresses) == 3


def test_host_behind_side_b_accepts_subflows_and_one_without_a_pair_does_nothing() -> None:
    hq = headquarters_make()
    assert host_spec(_device("hq-host")) is None
    branches_make([1], hq)
    assert host_spec(_device("hq-host")) == {"addresses": [], "subflow_limit": 8, "add_addr_accepted": 8}


def test_host_of_a_site_with_two_pairs_has_a_seat_in_each_subnet_once() -> None:
    hq, other = headquarters_make(), device_make("dc", "dc-gw", "wan.gateway")
    branches_make([1], hq)
    first = SitePair.objects.get()
    second = SitePair.objects.create(
        name="b1-dc", gateway_a=first.gateway_a, gateway_b=other, probe_key_sealed="x"
    )
    VirtualSubnet.objects.create(pair=second, index=1, prefix="10.100.1.0/25")  # the same as the first pair's
    VirtualSubnet.objects.create(pair=second, index=2, prefix="10.150.0.0/24")
    Interface.objects.create(device=first.gateway_a, name="lan1", addresses=["10.150.0.1/24"])
    spec = parse_host_spec(host_spec(_device("b1-host")) or {})
    assert {str(item.address) for item in spec.addresses} == {
        "10.100.1.10/25",
        "10.100.1.138/25",
        "10.150.0.10/24",
    }


WRONG_HOSTS = [
    ("branch-legacy", ["10.1.2.10/24"], "would get 10.1.1.10, which conflicts with branch-host"),
    (
        "branch-legacy",
        ["10.9.9.9/24"],
        r"needs an address in one of its site's virtual subnets: 10\.1\.1\.0/24, ",
    ),
    (
        "branch-legacy",
        ["10.1.1.200/24"],
        r"has host number 200 in 10\.1\.1\.0/24, which does not fit in 10\.1\.3\.0/26",
    ),
]


@pytest.mark.parametrize(("name", "addresses", "words"), WRONG_HOSTS)
def test_host_that_cannot_be_seated_is_told_why_and_the_others_go_on(
    name: str, addresses: list[str], words: str, pair: SitePair
) -> None:
    Device.objects.filter(name=name).update(roles=["wan.host"])
    Interface.objects.filter(device__name=name).update(addresses=addresses)
    if "does not fit" in words:
        VirtualSubnet.objects.filter(index=3).update(prefix="10.1.3.0/26")
    with pytest.raises(InvalidInputError, match=words):
        host_spec(_device(name))
    if "belongs" not in words and "conflicts with" not in words:
        assert host_spec(_device("branch-host"))


def test_subnet_without_a_gateway_is_named(pair: SitePair) -> None:
    VirtualSubnet.objects.create(pair=pair, index=4, prefix="10.9.0.0/24")
    with pytest.raises(InvalidInputError, match=r"device gw-a: needs an address in 10\.9\.0\.0/24"):
        host_spec(_device("branch-host"))


def test_traffic_goes_by_what_a_device_is_not_by_its_name(pair: SitePair) -> None:
    Device.objects.filter(name="hq-server").update(name="renamed")
    flows = {
        name: {(flow["name"], flow["part"]) for flow in (traffic_spec(_device(name)) or {})["flows"]}
        for name in ("branch-host", "branch-legacy", "renamed")
    }
    assert flows["branch-host"] == {("bulk", "sender"), ("request", "sender")}
    assert flows["branch-legacy"] == {("voice", "sender"), ("legacy", "sender")}
    assert {name for name, _ in flows["renamed"]} == {"bulk", "request", "voice", "legacy"}
    pair.delete()
    assert traffic_spec(_device("branch-host")) is None
