"""Site pairs and standby gateways in configuration files."""

import pytest
from django.db import connection
from django.test.utils import CaptureQueriesContext

from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.standby.portal.models import Standby
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.inventory.models import Device
from tests.support.configuration import apply, assert_no_change, example, exported, rejected
from tests.unit.wan.branches import branches_make, headquarters_make

pytestmark = pytest.mark.django_db
PAIRS, STANDBYS = "wan.site_pairs", "wan.standby_gateways"
ONE, TWO, THREE, SIX = "10.101.1.0/24", "10.101.2.0/24", "10.101.3.0/24", "2001:db8:1::/64"


@pytest.fixture
def document():
    document = example("wan")
    apply(document)
    return document


def pair(**fields):
    return {PAIRS: [{"name": "lyon", **fields}]}


def subnets():
    return [tuple(subnet.values()) for subnet in exported(PAIRS)[0]["virtual_subnets"]]


def test_the_example_configures_both_gateways(document):
    (spec,) = gateway_spec(Device.objects.get(name="lyon-gw"))["pairs"]
    assert [link["name"] for link in spec["links"]] == ["lyon-fibre", "lyon-lte"]
    assert spec["links"][1]["tunnel"]["endpoint"] == "203.0.113.1"
    assert subnets() == [(1, ONE, True, None), (2, TWO, False, None)]
    assert gateway_spec(Device.objects.get(name="hub-gw2"))["twin"]["is_first"] is False
    assert_no_change(document, prune=True)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ([TWO, ONE], [(1, ONE, True), (2, TWO, False)]),
        ([THREE, ONE, TWO], [(1, ONE, True), (2, TWO, False), (3, THREE, False)]),
        ([THREE, TWO], [(1, THREE, True), (2, TWO, False)]),
        (TWO, [(2, TWO, True)]),
        ([ONE, {"prefix": TWO, "is_default": "yes"}], [(1, ONE, False), (2, TWO, True)]),
        ([{"prefix": ONE, "is_default": False}, TWO], [(1, ONE, False), (2, TWO, True)]),
        ([ONE, {"prefix": TWO, "index": 1}], [(1, TWO, False), (2, ONE, True)]),
        ([ONE, {"prefix": THREE, "index": 2}], [(1, ONE, True), (2, THREE, False)]),
        ([ONE, SIX], [(1, ONE, True), (2, SIX, True)]),
    ],
)
@pytest.mark.long(unless=["given0"])
def test_subnets_keep_what_a_file_omits(document, given, expected):
    change = pair(virtual_subnets=given, **({"links": ["lyon-lte"]} if SIX in given else {}))
    apply(change)
    assert [subnet[:3] for subnet in subnets()] == expected
    assert_no_change(change)


@pytest.mark.slow
def test_a_preferred_link_stays_until_the_link_leaves(document):
    apply(pair(virtual_subnets=[{"prefix": ONE, "home": "lyon-fibre"}, TWO]))
    assert_no_change(document)
    apply(pair(links=["lyon-lte"]))
    assert subnets()[0] == (1, ONE, True, None)


@pytest.mark.slow
def test_a_change_keeps_the_probe_key_and_the_history_of_links(document):
    before = SitePair.objects.get().probe_key_sealed, set(WanLink.objects.values_list("pk", flat=True))
    assert apply(pair(probe_multiplier=5)) == ["update wan.site_pairs lyon"]
    row = SitePair.objects.get()
    assert (row.probe_multiplier, row.branch.traffic_classes) == (5, ["voice", "backup"])
    assert (row.probe_key_sealed, set(row.links.values_list("pk", flat=True))) == before


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"virtual_subnets": []}, "virtual_subnets: must be 1 to 64 subnets"),
        ({"virtual_subnets": [7]}, "virtual_subnets[0]: must be an object"),
        ({"virtual_subnets": [{"prefix": [ONE]}]}, "virtual_subnets[0].prefix: must be a prefix"),
        (
            {"virtual_subnets": [{"prefix": ONE, "default": True}]},
            "virtual_subnets[0].default: is not a known",
        ),
        (
            {"virtual_subnets": [ONE, "10.101.2.1/24"]},
            "virtual_subnets[1].prefix: '10.101.2.1/24' has host bits",
        ),
        ({"virtual_subnets": [ONE, ONE]}, "virtual_subnets[1].prefix: 10.101.1.0/24 overlaps"),
        ({"links": ["lyon-fibre"]}, "class_avoids: backup=lyon-lte: the link must be one of"),
        ({"gateway_b": "hub-gw2"}, "gateway_b: hub-gw2 is a standby gateway"),
    ],
)
@pytest.mark.long(unless=["fields0"])
def test_errors_name_the_field(document, fields, problem):
    assert rejected(pair(**fields)).startswith(problem)


@pytest.mark.slow
def test_a_renamed_pair_takes_over_links_and_subnets_with_prune(document):
    document[PAIRS][0]["name"] = "lyon-hub"
    assert "already belongs to site pair lyon" in rejected(document)
    assert apply(document, prune=True) == ["create wan.site_pairs lyon-hub", "delete wan.site_pairs lyon"]


@pytest.mark.slow
def test_a_whole_network_is_pruned_in_one_apply(document):
    empty = {section: [] for section in document}
    assert_no_change(empty)
    apply(empty, prune=True)
    assert not Device.objects.exists()


def test_a_standby_in_service_leaves_in_two_steps(document):
    Standby.objects.update(told={str(Device.objects.get(name="hub-gw").pk): {"is_active": True, "at_s": 1}})
    assert "apply `device: null` first" in rejected({STANDBYS: []}, prune=True)
    assert apply({STANDBYS: [{"gateway": "hub-gw", "device": None}]}) == [f"update {STANDBYS} hub-gw"]
    assert apply({STANDBYS: []}, prune=True) == [f"delete {STANDBYS} hub-gw"]


def test_unchanged_pairs_cost_no_queries():
    gateway, counts = headquarters_make(), []
    for numbers in (range(1, 3), range(3, 13)):
        branches_make(numbers, gateway)
        pairs = exported(PAIRS)
        for each in pairs:
            each["virtual_subnets"] = [subnet["prefix"] for subnet in reversed(each["virtual_subnets"])]
            each["links"].reverse()
        with CaptureQueriesContext(connection) as queries:
            assert apply({PAIRS: pairs}) == []
        counts.append(len(queries))
    assert counts[0] == counts[1]


@pytest.mark.slow
def test_a_new_option_that_a_kernel_lacks_is_warned_of_once(document):
    Device.objects.filter(name="hub-gw2").update(capabilities={"kernel_support": {"packet_log": False}})
    apply(pair(has_disjoint_paths=False))
    (warning,) = config_apply(pair(has_disjoint_paths=True), actor="ci").warnings
    assert "cannot work on hub-gw2: its kernel lacks packet logging." in warning
    assert not config_apply(pair(probe_multiplier=4), actor="ci").warnings
