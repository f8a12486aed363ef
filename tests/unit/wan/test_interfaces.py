"""Queries and actions of wan: link state, links of flows, drains and class moves."""

import time

import pytest
from django.contrib.auth.models import User

from apps.wan.declarations.links import ACTIONS, QUERIES
from apps.wan.events import LINK_STATES
from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.selectors import map_get, subflow_list
from apps.wan.qos.engine.traffic_classes import CLASSES
from apps.wan.tasks import ingest_gateway_samples, reconcile
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Device, Site
from tests.support.interfaces import act, check_event, query, undo
from tests.support.people import session_client
from tests.unit.wan.link_reports import _measure, _say, spec

pytestmark = pytest.mark.django_db
HOME = {"1": "fiber", "2": "dsl", "3": "lte"}
FLOW = {"src": "10.1.2.10", "src_port": 40000, "dst": "10.2.0.10", "dst_port": 443}
REPLY = {"src": "10.2.0.10", "src_port": 443, "dst": "10.1.2.10", "dst_port": 40000}


@pytest.fixture(autouse=True)
def all_up(pair):
    Device.objects.update(status="online")
    _say("up")


def links_of(*flows, user=None):
    return [(row["link"], row["source"]) for row in query("wan.flow_links", user, flows=list(flows))["flows"]]


def report(link, gateway="gw-a", age_s=0):
    row = {"local": "10.1.2.10", "local_port": 40000, "remote": "10.2.0.10", "remote_port": 443}
    row |= {"at_s": time.time() - age_s, "wan_link": link, "is_separated": True}
    ingest_gateway_samples(
        Device.objects.get(name=gateway).pk, {name: [value] * 2 for name, value in row.items()}
    )


def test_declared_choices_are_those_of_the_engine():
    assert ACTIONS["wan.move_class"].input["traffic_class"].choices == [each.name for each in CLASSES]
    assert QUERIES["wan.link_state"].output["links"].fields["state"].choices == list(LINK_STATES)


def test_link_state_has_free_bandwidth_only_while_measured():
    (stale,) = query("wan.link_state", link="dsl")["links"]
    assert (stale["state"], stale["is_stale"], stale["free_rx_bps"]) == ("up", True, None)
    _measure(5e6)
    _say("down", "lte")
    act("wan.drain_link", link="dsl")
    links = query("wan.link_state", pair="branch-hq")["links"]
    assert {row["link"]: row["free_rx_bps"] for row in links} == {"fiber": 45e6, "dsl": 0, "lte": 0}
    with pytest.raises(InvalidInputError, match="site: there is no branch named 'mars'"):
        query("wan.link_state", site="mars")


def test_routing_gives_the_link_of_flows_that_cross_the_wan():
    assert links_of(FLOW, REPLY, {**FLOW, "proto": 17}) == [("dsl", "routing")] * 3
    elsewhere = [{**FLOW, "dst": address} for address in ("10.1.1.20", "192.0.2.77", "2001:db8::1")]
    assert links_of(*elsewhere) == [(None, "unknown")] * 3
    assert links_of() == []


@pytest.mark.parametrize(
    "change",
    [
        lambda: SitePair.objects.update(has_disjoint_paths=True),
        lambda: SitePair.objects.update(has_tcp_proxy=True),
        lambda: (
            WanSettings.objects.update(traffic_classes=["voice"]),
            SitePair.objects.update(class_avoids=["voice=dsl"]),
        ),
        lambda: Device.objects.update(status="offline"),
        lambda: _say("pausing", "fiber"),
        lambda: _say("down", "dsl"),
    ],
)
def test_uncertain_link_is_unknown_until_the_branch_gateway_reports_it(change):
    change()
    report("fiber", gateway="gw-b")
    report("fiber", age_s=700)
    assert links_of(FLOW) == [(None, "unknown")]
    report("lte")
    report("fiber", age_s=100)
    assert links_of(FLOW, REPLY) == [("lte", "observed")] * 2


@pytest.mark.parametrize("protocol", [6, 17])
def test_a_flow_that_may_be_spread_has_no_certain_link(protocol):
    ordinary = {**FLOW, "src": "10.1.1.10", "proto": protocol}
    SitePair.objects.update(spreads_flows=False)
    assert links_of(ordinary) == [("fiber", "routing")]
    SitePair.objects.update(spreads_flows=True)
    assert links_of(ordinary, FLOW) == [(None, "unknown"), ("dsl", "routing")]


def test_proxied_internet_traffic_has_no_certain_link():
    WanSettings.objects.update(internet_access="headquarters")
    SitePair.objects.update(remote_prefixes=["10.2.0.0/24", "0.0.0.0/0"])
    assert links_of({**FLOW, "dst": "192.0.2.77"}, FLOW) == [(None, "unknown"), ("dsl", "routing")]


def test_disjoint_paths_reach_the_gateways_and_the_page(pair):
    SitePair.objects.update(has_disjoint_paths=True)
    assert [spec(name).has_disjoint_paths for name in ("gw-a", "gw-b")] == [True, True]
    report("lte")
    (shown,) = subflow_list(SitePair.objects.get(), HOME)
    assert (shown["local"], shown["link"], shown["is_separated"]) == ("10.1.2.10:40000", "lte", True)


def test_drain_moves_subnets_until_it_is_undone():
    run = act("wan.drain_link", link="fiber", reason="Line work")
    assert not act("wan.drain_link", link="fiber").output["is_changed"]
    for each in (spec(), spec("gw-b")):
        assert each.drained == {"fiber"}
        assert "fiber" not in {*each.home.values(), *each.advice.values()}, "older agents read only these"
    assert "fiber is drained" in session_client("viewer").get("/wan/pairs/").text
    undo(run)
    assert (map_get().mapping, spec().drained) == (HOME, frozenset())
    for event in Event.objects.filter(type__startswith="wan."):
        check_event(event)


def test_drain_never_strands_a_site():
    act("wan.drain_link", link="fiber")
    _say("down", "lte")
    with pytest.raises(StateConflictError, match="no other link of branch-hq is up"):
        act("wan.drain_link", link="dsl")
    _say("down", "dsl")
    reconcile()
    assert set(map_get().mapping.values()) == {"fiber"}


def test_undo_leaves_a_later_drain_alone():
    first = act("wan.drain_link", link="dsl")
    undo(act("wan.undrain_link", link="dsl"))
    undo(first)
    assert spec().drained == {"dsl"}


@pytest.mark.slow
def test_class_moves_and_returns():
    with pytest.raises(StateConflictError, match="backup is not enabled"):
        act("wan.move_class", traffic_class="backup", link="dsl")
    WanSettings.objects.update(traffic_classes=["backup"])
    SitePair.objects.update(class_avoids=["other=lte", "backup=dsl"])
    first = act("wan.move_class", traffic_class="backup", link="dsl")
    assert {each.name: each.avoids for each in spec().classes} == {
        "other": ("lte",),
        "backup": ("fiber", "lte"),
    }
    second = act("wan.move_class", traffic_class="backup", link="lte")
    with pytest.raises(StateConflictError, match="have changed since"):
        undo(first)
    undo(second)
    undo(first)
    assert SitePair.objects.get().class_avoids == ["other=lte", "backup=dsl"]
    act("wan.drain_link", link="dsl")
    with pytest.raises(StateConflictError, match="dsl is drained"):
        act("wan.move_class", traffic_class="backup", link="dsl")


def test_restricted_users_reach_only_their_own_links():
    session_client("operator", name="ada")
    User.objects.get(username="ada").site_limits.create(site=Site.objects.create(name="other"))
    user = User.objects.get(username="ada")
    assert query("wan.link_state", user) == {"links": []}
    assert links_of(FLOW, user=user) == [(None, "unknown")]
    with pytest.raises(InvalidInputError, match="no WAN link named 'dsl'"):
        act("wan.drain_link", user, link="dsl")
