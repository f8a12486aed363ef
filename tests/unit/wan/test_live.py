"""The live topics of ``wan``: a page that applies events to its snapshot shows what a new page shows."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from django.contrib.auth.models import User

from apps.wan.events import PairSnapshot, WanSnapshot
from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.portal.announcements import announce_pair, announce_removed, is_list_turn
from apps.wan.pairs.portal.maps import map_set
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.selectors import pair_snapshot
from apps.wan.pairs.portal.summaries import wan_snapshot
from apps.wan.tasks import (
    ingest_gateway_samples,
    ingest_host_samples,
    record_failover,
    record_restore,
    refresh_agents,
    refresh_faults,
)
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device
from tests.support.demo import failed_event, pairs_make, restored_event
from tests.support.devices import device_id
from tests.support.live import Follower, assert_stream_consistent, follow
from tests.support.waiting import PATIENCE_S
from tests.support.web import WebServer, in_database, token_of, user_make, web_serve
from tests.unit.wan.sample_columns import class_columns, gateway_columns, proxy_columns, subflow_columns

pytestmark = [pytest.mark.django_db(transaction=True), pytest.mark.slow]
Data = dict[str, Any]
TOPIC = "wan_pair:branch-hq"
FAILOVERS_SHOWN = 3


@pytest.fixture(autouse=True)
def _short_failover_list(monkeypatch):
    """Some tests overflow the list, and each failover takes hundreds of queries."""
    monkeypatch.setattr("apps.wan.pairs.portal.selectors.FAILOVERS_SHOWN", FAILOVERS_SHOWN)


@pytest_asyncio.fixture
async def server(tmp_path: Path, pair: SitePair) -> AsyncIterator[WebServer]:
    async with web_serve(tmp_path) as web:
        yield web


@pytest_asyncio.fixture
async def token() -> str:
    return await in_database(lambda: token_of(user_make("viewer", "viewer")))


def fold(state: Data, event: str, data: Data) -> Data:
    """What the page of a pair does with an event: every key is a set of upserts."""
    state = {**state}
    if "link" in data:
        state["links"] = _upsert(state["links"], "name", data["link"])
    if "agent" in data:
        state["agents"] = _upsert(state["agents"], "device", data["agent"])
    if "failover" in data:
        rows = _upsert(state["failovers"], "id", data["failover"])
        state["failovers"] = sorted(rows, key=lambda row: (-row["detected_at_s"], -row["id"]))[
            :FAILOVERS_SHOWN
        ]
    whole = ("pair", "links", "virtual_subnets", "map", "subflows", "proxy", "classes")
    return {**state, **{key: data[key] for key in whole if key in data}}


def fold_list(state: Data, event: str, data: Data) -> Data:
    """What the list of all pairs does with an event."""
    state = {**state}
    if "pair" in data:
        state["pairs"] = sorted(_upsert(state["pairs"], "name", data["pair"]), key=lambda row: row["name"])
    if "removed" in data:
        state["pairs"] = [row for row in state["pairs"] if row["name"] != data["removed"]]
    if "agent" in data:
        state["agents"] = _upsert(state["agents"], "device", data["agent"])
    return state


def _upsert(rows: list[Data], key: str, change: Data) -> list[Data]:
    known = {row[key]: row for row in rows}
    return list({**known, change[key]: {**known.get(change[key], {}), **change}}.values())


def _fault(type_: str) -> Event:
    return Event.objects.create(
        type=type_, subject="dsl", at="2026-03-01T00:00:00Z", severity="info", data={"kind": "loss"}
    )


def _fail_and_come_back() -> None:
    """A failure from its cause to the end, as the reactions run it."""
    now_s = time.time()
    fault = _fault("lab.fault_started")
    refresh_faults(fault.pk)
    mapping = {"1": "fiber", "2": "fiber", "3": "lte"}
    for device in ("gw-a", "gw-b"):
        event = failed_event("dsl", device, now_s, map=mapping)
        record_failover(event.pk)
    fault.delete()
    refresh_faults(_fault("lab.fault_cleared").pk)
    for device in ("gw-a", "gw-b"):
        event = restored_event("dsl", device, now_s + 1)
        record_restore(event.pk)


def _set_maps() -> None:
    for link in ("lte", "dsl", "fiber"):
        map_set(
            pair=SitePair.objects.get(name="branch-hq"),
            homes={1: link},
            actor=User.objects.get(),
            reason="by hand",
        )


def _subflows() -> None:
    ingest_host_samples(device_id("branch-host"), subflow_columns())
    ingest_host_samples(device_id("branch-host"), subflow_columns(index=[3, 2]))
    _set_maps()


def _agents() -> None:
    for name, status in (("gw-a", "online"), ("branch-host", "offline"), ("gw-a", "offline")):
        Device.objects.filter(name=name).update(status=status, last_seen_at="2026-03-01T00:00:00Z")
        event = Event.objects.create(
            type="inventory.device_online",
            at="2026-03-01T00:00:00Z",
            severity="info",
            device_id=device_id(name),
        )
        refresh_agents(event.pk)


def _many_failovers() -> None:
    """More than the page shows."""
    for number in range(FAILOVERS_SHOWN + 3):
        at_s = 1_790_000_000.0 + 60 * number
        record_failover(failed_event("dsl", "gw-a", at_s).pk)
        record_restore(restored_event("dsl", "gw-a", at_s + 1).pk)


def _proxied() -> None:
    SitePair.objects.update(has_tcp_proxy=True)
    announce_pair(SitePair.objects.get(name="branch-hq"))
    for count in (3, 3, 0, None):
        ingest_gateway_samples(device_id("gw-a"), proxy_columns(count))


def _sorted() -> None:
    WanSettings.objects.update(traffic_classes=["voice"])
    announce_pair(SitePair.objects.get(name="branch-hq"))
    for name, tx_bps in (("gw-a", 80_000), ("gw-b", 90_000), ("gw-a", 0)):
        ingest_gateway_samples(device_id(name), class_columns(tx_bps))


def _entered() -> None:
    """A site pair gets a subnet, another one is made, renamed and deleted."""
    pair = SitePair.objects.get(name="branch-hq")
    VirtualSubnet.objects.create(pair=pair, index=9, prefix="10.1.9.0/24")
    announce_pair(pair)
    other = SitePair.objects.create(name="second", gateway_a=pair.gateway_a, gateway_b=pair.gateway_b)
    announce_pair(other)
    SitePair.objects.filter(pk=other.pk).update(name="renamed")
    announce_removed("second")
    announce_pair(other)
    SitePair.objects.create(name="third", gateway_a=pair.gateway_a, gateway_b=pair.gateway_b).delete()
    announce_removed("third")


ACTS = [_fail_and_come_back, _set_maps, _subflows, _agents, _many_failovers, _proxied, _sorted, _entered]


@pytest.mark.parametrize("act", ACTS)
async def test_snapshot_and_events_of_a_pair_equal_a_fresh_snapshot(
    server: WebServer, token: str, act: Callable[[], None]
) -> None:
    state = await assert_stream_consistent(server, token, TOPIC, lambda: in_database(act), fold)
    assert state.keys() == PairSnapshot.__annotations__.keys()


@pytest.mark.parametrize("act", [act for act in ACTS if act not in (_subflows, _proxied, _sorted)])
async def test_snapshot_and_events_of_all_pairs_equal_a_fresh_snapshot(
    server: WebServer, token: str, act: Callable[[], None]
) -> None:
    await in_database(lambda: pairs_make(1))
    state = await assert_stream_consistent(server, token, "wan", lambda: in_database(act), fold_list)
    assert state.keys() == WanSnapshot.__annotations__.keys()


async def test_state_that_a_sample_mends_is_an_event(server: WebServer, token: str) -> None:
    def act() -> None:
        ingest_gateway_samples(device_id("gw-b"), gateway_columns())
        later_s = time.time() + 4  # patience counts from when the state was stored
        ingest_gateway_samples(device_id("gw-b"), gateway_columns(later_s, state=["up", "down", "up"]))

    state = await assert_stream_consistent(server, token, TOPIC, lambda: in_database(act), fold)
    states = {link["name"]: link["state"] for link in state["links"]}
    assert states == {"fiber": "up", "dsl": "down", "lte": "up"}


async def test_measurements_arrive_as_telemetry_and_agree_with_the_snapshot(
    server: WebServer, token: str
) -> None:
    async with follow(server, token) as browser:
        await browser.snapshot(TOPIC)
        await in_database(lambda: ingest_gateway_samples(device_id("gw-a"), gateway_columns()))
        seen = await _telemetry(browser, TOPIC, 3)
        snapshot = await in_database(lambda: pair_snapshot(User.objects.get(), TOPIC))
    for link in snapshot["links"]:
        told = seen[link["name"]]
        assert told.pop("at_s") == pytest.approx(link["at_s"], abs=1e-3)
        assert told == {name: link[name] for name in told}


async def test_the_list_hears_of_each_link_once_in_a_while(server: WebServer, token: str) -> None:
    """Two hundred pairs measure four times a second."""
    await in_database(lambda: pairs_make(1))
    start_s, gateway = time.time(), await in_database(lambda: device_id("gw-a"))
    async with follow(server, token) as browser:
        await browser.snapshot("wan")
        for sample in range(20):
            at_s = start_s + 0.25 * sample
            await in_database(lambda at_s=at_s: ingest_gateway_samples(gateway, gateway_columns(at_s)))
        seen = await _telemetry(browser, "wan", 3)
    assert {told["pair"] for told in seen.values()} == {"branch-hq"}
    assert all(len(json.dumps(told)) < 120 for told in seen.values())
    links = WanLink.objects.filter(pair__name="branch-hq").values_list("pk", flat=True)
    turns = [is_list_turn(pk, start_s + 0.25 * sample) async for pk in links for sample in range(20)]
    assert sum(turns) == 3


async def _telemetry(browser: Follower, topic: str, count: int) -> Data:
    seen: Data = {}
    async with asyncio.timeout(PATIENCE_S):
        while len(seen) < count:
            frame = await browser.frame("event", topic)
            seen |= frame["data"] if frame["event"] == "telemetry" else {}
    return seen


def test_snapshots_need_as_many_queries_for_many_rows_as_for_few(
    pair: SitePair, django_assert_max_num_queries: Any
) -> None:
    user = User.objects.create_user("viewer")
    _many_failovers()
    _subflows()
    pairs_make(10)
    with django_assert_max_num_queries(16):
        pair_snapshot(user, TOPIC)
    with django_assert_max_num_queries(5):
        assert len(wan_snapshot(user, "wan")["pairs"]) == 11
