"""Failovers: one failure is one row, whoever tells it, in whatever order and however often; with what it cost."""

import itertools
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from django.db import connection, transaction
from django.db.models import F
from django.test.utils import CaptureQueriesContext
from django.utils import timezone
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from apps.wan.history.portal.samples import BIN_COLUMNS, samples_copy
from apps.wan.pairs.portal.failover_costs import (
    COST_WINDOW_S,
    GIVE_UP_AFTER,
    OTHER_GATEWAY_WITHIN,
    PAYLOAD_SHARE,
    failover_measure,
)
from apps.wan.pairs.portal.models import FailoverEvent, LinkState, MapEpoch, SitePair, TunnelEnd, WanLink
from apps.wan.pairs.portal.reports import known_links
from apps.wan.pairs.portal.selectors import failover_data, link_state_data, wan_link_list
from apps.wan.tasks import (
    ingest_gateway_samples,
    measure_costs,
    reconcile_state,
    record_failover,
    record_restore,
)
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device, Link
from tests.support.demo import failed_event, failover_make, restored_event
from tests.support.examples import examples
from tests.unit.wan.branches import branches_make, headquarters_make
from tests.unit.wan.tunnel_reports import tell

pytestmark = pytest.mark.django_db
NOW_S = 1_790_000_000.0


def _row() -> dict[str, Any]:
    return dict(failover_data(FailoverEvent.objects.get()))


@pytest.mark.slow
def test_report_becomes_a_failover_and_a_state(pair: SitePair) -> None:
    record_failover(failed_event("fiber", at_s=NOW_S).pk)
    row = _row()
    assert (row["link"], row["direction"], row["reported_by"]) == ("fiber", "rx", ["gw-a"])
    assert (row["detected_at_s"], row["last_heard_at_s"], row["acted_at_s"]) == (
        NOW_S, pytest.approx(NOW_S - 0.03), pytest.approx(NOW_S + 0.002),
    )  # fmt: skip
    assert (row["detection_ms"], row["action_ms"]) == (30.0, 2.0)
    assert (row["restored_at_s"], row["lost_ms"]) == (None, None)
    state = link_state_data(wan_link_list().get(link__name="fiber"))
    known = {"name": "fiber", "state": "down", "direction": "rx", "since_s": NOW_S}
    assert state == {**known, "tunnel": None, "mtu_bytes": None}


DIRECTIONS = [
    ("rx", "tx", "rx"),
    ("tx", "rx", "tx"),
    ("rx", "rx", "both"),
    ("both", "rx", "both"),
    ("tx", "tx", "both"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("said_a", "said_b", "merged"), DIRECTIONS)
@pytest.mark.parametrize("later_s", [0.008, 3.0])
def test_two_gateways_reports_are_one_failover_with_the_times_of_the_first(
    said_a: str, said_b: str, merged: str, later_s: float, pair: SitePair
) -> None:
    a = failed_event("fiber", "gw-a", NOW_S, direction=said_a, detection_ms=30.0)
    b = failed_event("fiber", "gw-b", NOW_S + later_s, direction=said_b, detection_ms=38.0, moves=[])
    for order in ([a, b], [b, a], [a, b, a, b, b]):
        with transaction.atomic():
            for event in order:
                record_failover(event.pk)
            row = _row()
            # Told b first, its direction counts first where the two name one failure from both ends.
            expected = merged if merged == "both" or order[0] == a else {"rx": "tx", "tx": "rx"}[merged]
            assert (row["reported_by"], row["direction"]) == (["gw-a", "gw-b"], expected)
            assert (row["detected_at_s"], row["detection_ms"]) == (NOW_S, 30.0)
            assert row["moves"] == a.data["moves"]
            assert link_state_data(wan_link_list().get(link__name="fiber"))["direction"] == merged
            transaction.set_rollback(True)


def test_recording_twice_changes_nothing(pair: SitePair) -> None:
    events = [failed_event("fiber", device, NOW_S) for device in ("gw-a", "gw-b")]
    for event in events:
        record_failover(event.pk)
    before = _content()
    for event in events * 2:
        record_failover(event.pk)
    assert _content() == before


def _content() -> list[Any]:
    tables = (FailoverEvent.objects, LinkState.objects)
    return [{**row, "updated_at": None} for table in tables for row in table.order_by("pk").values()]


def test_links_fail_apart(pair: SitePair) -> None:
    for link in ("fiber", "dsl"):
        record_failover(failed_event(link, at_s=NOW_S).pk)
    assert FailoverEvent.objects.count() == 2


@pytest.mark.parametrize(("link", "device"), [("nowhere", "gw-a"), ("fiber", "gone")])
def test_reports_of_what_is_not_known_are_passed_over(link: str, device: str, pair: SitePair) -> None:
    record_failover(failed_event(link, device).pk)
    record_restore(restored_event(link, device).pk)
    assert not FailoverEvent.objects.exists()
    assert not LinkState.objects.exists()


def test_failover_ends_when_the_last_gateway_trusts_the_link(pair: SitePair) -> None:
    for device in ("gw-a", "gw-b"):
        record_failover(failed_event("fiber", device, NOW_S).pk)
    record_restore(restored_event("fiber", "gw-a", NOW_S + 10).pk)
    assert _row()["restored_at_s"] is None
    record_restore(restored_event("fiber", "gw-b", NOW_S + 11).pk)
    assert _row()["restored_at_s"] == NOW_S + 11
    record_restore(restored_event("fiber", "gw-b", NOW_S + 11).pk)
    assert _row()["restored_at_s"] == NOW_S + 11
    record_failover(failed_event("fiber", "gw-a", NOW_S + 60).pk)
    assert FailoverEvent.objects.filter(restored_at=None).count() == 1
    assert FailoverEvent.objects.count() == 2


def _short_failure() -> list[tuple[Callable[[int], Any], Event]]:
    """Return reports of a failure of a second: both gateways lose the link and trust it again."""
    return [
        (record_failover, failed_event("fiber", "gw-a", NOW_S)),
        (record_failover, failed_event("fiber", "gw-b", NOW_S + 0.01)),
        (record_restore, restored_event("fiber", "gw-a", NOW_S + 1)),
        (record_restore, restored_event("fiber", "gw-b", NOW_S + 1.01)),
    ]


@pytest.mark.slow
def test_tasks_in_any_order_end_at_one_restored_failover(pair: SitePair) -> None:
    """Workers run reactions at the same time: each of the 24 orders must end where the true one ends."""
    ends = {}
    for order in itertools.permutations(range(4)):
        with transaction.atomic():
            steps = _short_failure()
            for index in order:
                task, event = steps[index]
                task(event.pk)
            row, state = _row(), link_state_data(wan_link_list().get(link__name="fiber"))
            ends[order] = (state["state"], row["restored_at_s"], row["detected_at_s"], row["reported_by"])
            transaction.set_rollback(True)
    expected = ("up", NOW_S + 1.01, NOW_S, ["gw-a", "gw-b"])
    assert {order: end for order, end in ends.items() if end != expected} == {}


GAPS_S = st.lists(st.sampled_from([0.01, 1.0, 3.0, 7.0, 30.0]), min_size=2, max_size=6)


# Every example writes to the database: finding the smallest one would take minutes.
@pytest.mark.slow
@settings(
    max_examples=examples(25),
    phases=[Phase.generate],
    suppress_health_check=[HealthCheck.function_scoped_fixture],
)
@given(gaps_a=GAPS_S, gaps_b=GAPS_S, data=st.data())
def test_failures_of_one_link_never_overlap_whatever_comes_late(
    gaps_a: list[float], gaps_b: list[float], data: st.DataObject, pair: SitePair
) -> None:
    """Each gateway loses the link and trusts it again in turn; reports of both arrive in any order."""
    steps: list[tuple[Callable[[int], Any], Event]] = []
    with transaction.atomic():
        for device, gaps_s in (("gw-a", gaps_a), ("gw-b", gaps_b)):
            for index, at_s in enumerate(itertools.accumulate(gaps_s, initial=NOW_S)):
                is_failure = index % 2 == 0
                steps.append(
                    (record_failover, failed_event("fiber", device, at_s))
                    if is_failure
                    else (record_restore, restored_event("fiber", device, at_s))
                )
        for task, event in data.draw(st.permutations(steps)):
            task(event.pk)
        rows = list(FailoverEvent.objects.order_by("detected_at"))
        for earlier, later in itertools.pairwise(rows):
            assert earlier.restored_at is not None
            assert earlier.restored_at <= later.detected_at
        is_up = not LinkState.objects.exclude(state="up").exists()
        assert (rows[-1].restored_at is not None) == is_up
        transaction.set_rollback(True)


@pytest.mark.django_db(transaction=True)
def test_both_gateways_at_the_same_moment_make_one_row(pair: SitePair) -> None:
    events = [failed_event("fiber", device, NOW_S) for device in ("gw-a", "gw-b") * 3]

    def run(event: Event) -> None:
        try:
            record_failover(event.pk)
        finally:
            connection.close()

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(run, events))
    assert _row()["reported_by"] == ["gw-a", "gw-b"]


def test_report_that_waited_at_the_agent_tells_of_a_failure_that_is_over(pair: SitePair) -> None:
    """It must not move the times of the failure that is going on now."""
    record_failover(failed_event("fiber", "gw-a", NOW_S).pk)
    late = failed_event("fiber", "gw-b", NOW_S - 3600)
    record_failover(late.pk)
    record_failover(late.pk)
    now, old = FailoverEvent.objects.all()
    assert (now.detected_at.timestamp(), now.restored_at, sorted(now.reports)) == (NOW_S, None, ["gw-a"])
    assert (old.detected_at.timestamp(), old.restored_at, sorted(old.reports)) == (
        NOW_S - 3600,
        now.detected_at,
        ["gw-b"],
    )


def test_report_told_again_after_the_link_failed_anew_changes_nothing(pair: SitePair) -> None:
    first = failed_event("fiber", "gw-a", NOW_S)
    for task, event in (
        (record_failover, first),
        (record_restore, restored_event("fiber", "gw-a", NOW_S + 60)),
        (record_failover, failed_event("fiber", "gw-a", NOW_S + 90)),
    ):
        task(event.pk)
    before = _content()
    record_failover(first.pk)
    assert _content() == before


def test_older_word_does_not_undo_a_newer_one(pair: SitePair) -> None:
    record_restore(restored_event("fiber", "gw-a", NOW_S + 5).pk)
    record_failover(failed_event("fiber", "gw-a", NOW_S).pk)
    assert LinkState.objects.get().state == "up"


@pytest.mark.slow
@pytest.mark.parametrize("ahead_s", [60, 86_400 * 365])
def test_a_moment_of_a_wrong_clock_does_not_freeze_a_link(ahead_s: float, pair: SitePair) -> None:
    now_s = timezone.now().timestamp()
    record_restore(restored_event("fiber", "gw-a", now_s + ahead_s).pk)
    record_failover(failed_event("fiber", "gw-a").pk)
    assert LinkState.objects.get().state == "down"
    record_restore(restored_event("fiber", "gw-a").pk)
    record_failover(failed_event("fiber", "gw-a", now_s + ahead_s).pk)
    record_restore(restored_event("fiber", "gw-a").pk)
    record_failover(failed_event("fiber", "gw-a").pk)
    assert FailoverEvent.objects.filter(restored_at=None).count() == 1, "the newest goes on"
    # As earlier versions stored it.
    LinkState.objects.update(since=timezone.now() + timedelta(seconds=ahead_s))
    record_restore(restored_event("fiber", "gw-a").pk)
    assert LinkState.objects.get().state == "up"


def _told(device: str, **states: str) -> Event:
    links = [
        {"name": name, "state": state, "direction": "rx" if state == "down" else "", "since_s": NOW_S}
        for name, state in states.items()
    ]
    return Event.objects.create(
        type="wan.gateway.state",
        at=timezone.now(),
        severity="info",
        device_id=Device.objects.filter(name=device).values_list("pk", flat=True).first(),
        data={"links": links},
    )


@pytest.mark.parametrize("is_overtaken", [False, True])
def test_a_failure_counts_although_its_pause_is_dated_a_little_later(
    is_overtaken: bool, pair: SitePair
) -> None:
    tasks = [
        (reconcile_state, _told("gw-a", fiber="pausing")),
        (record_failover, failed_event("fiber", "gw-a", NOW_S - 0.0004)),
    ]
    for task, event in reversed(tasks) if is_overtaken else tasks:
        task(event.pk)
    assert (LinkState.objects.get().state, _row()["restored_at_s"]) == ("down", None)


def test_whole_state_on_connect_mends_what_was_missed(pair: SitePair) -> None:
    reconcile_state(_told("gw-a", fiber="down", dsl="up", lte="unknown", nowhere="down").pk)
    assert set(LinkState.objects.values_list("wan_link__link__name", "state")) == {
        ("fiber", "down"),
        ("dsl", "up"),
    }
    assert MapEpoch.objects.latest("number").mapping["1"] != "fiber"
    failover_make("dsl", at=datetime.fromtimestamp(NOW_S - 60, UTC))
    count = MapEpoch.objects.count()
    reconcile_state(_told("gw-a", dsl="up").pk)
    reconcile_state(_told("gone", fiber="up").pk)
    assert MapEpoch.objects.count() == count


def test_a_gateway_tells_of_all_its_pairs_and_of_links_that_one_end_does_not_hear(pair: SitePair) -> None:
    event = _told("gw-a", fiber="up", dsl="unknown")
    deaf = {"name": "lte", "state": "unknown", "direction": "tx", "since_s": NOW_S}
    event.data = {"pairs": [{"name": "one", **event.data}, None, {"links": 5}, {"links": [deaf, "odd"]}]}
    event.save()
    reconcile_state(event.pk)
    assert set(LinkState.objects.values_list("wan_link__link__name", "state", "direction")) == {
        ("fiber", "up", ""),
        ("lte", "unknown", "tx"),
    }


def test_a_state_takes_as_few_queries_of_a_large_headquarters_be_it_news_or_not() -> None:
    def query_counts(gateway: Device) -> tuple[int, int]:
        names = WanLink.objects.values_list("link__name", flat=True)
        tunnel = {"public_key": "a" * 43 + "=", "is_up": True, "endpoint": "", "handshake_at_s": NOW_S}
        links = [{"name": name, "state": "up", "direction": "", "since_s": NOW_S} for name in names]
        data = {"pairs": [{"links": links}], "tunnels": [{"link": name, **tunnel} for name in names]}
        event = Event.objects.create(
            type="wan.gateway.state", device_id=gateway.pk, at=timezone.now(), data=data
        )
        Link.objects.update(tunnel_port=20_000 + F("pk") % 20_000)
        with CaptureQueriesContext(connection) as news:
            reconcile_state(event.pk)
        assert LinkState.objects.count() == TunnelEnd.objects.count() == len(names)
        with CaptureQueriesContext(connection) as known:
            reconcile_state(event.pk)
        return sum('"wan_' in query["sql"] for query in news), len(known)  # alarms are raised one by one

    headquarters = headquarters_make()
    branches_make([1], headquarters)
    few = query_counts(headquarters)
    branches_make(range(2, 8), headquarters)
    many = query_counts(headquarters)
    assert many[0] <= few[0]  # a gateway's first report also creates its own rows
    assert many[1] == few[1]


def test_gateway_that_comes_back_closes_its_open_failover(pair: SitePair) -> None:
    record_failover(failed_event("fiber", "gw-a", NOW_S - 30).pk)
    reconcile_state(_told("gw-a", fiber="up").pk)
    assert _row()["restored_at_s"] == NOW_S


# --- what it cost ---


def _bins(cut_at: datetime, stall_ms: int, rate_bps: float, *, until_s: float = COST_WINDOW_S + 0.2) -> None:
    """Store 10 ms bins of one flow around a cut: full before, nothing for ``stall_ms``, full after."""
    device = Device.objects.get(name="hq-server")
    size = round(rate_bps / 8 / 100)
    rows = []
    for step in range(-200, round(until_s * 100)):
        is_stalled = 0 <= step * 10 < stall_ms
        at = cut_at + timedelta(milliseconds=10 * step)
        rows += (
            []
            if is_stalled
            else [(at.isoformat(), device.pk, "bulk", size), (at.isoformat(), device.pk, "voice", 200)]
        )
    samples_copy("wan_trafficbin", BIN_COLUMNS, rows)


@pytest.fixture
def cut_at() -> datetime:
    now = timezone.now()
    return now.replace(microsecond=now.microsecond // 10_000 * 10_000) - timedelta(seconds=5)


@pytest.mark.parametrize("stall_ms", [0, 50, 300])
def test_cost_is_that_of_the_largest_flow(stall_ms: int, pair: SitePair, cut_at: datetime) -> None:
    failover = failover_make("fiber", last_heard_at=cut_at, at=cut_at + timedelta(milliseconds=30))
    rate_bps = 8_000_000.0
    _bins(cut_at, stall_ms, rate_bps)
    assert failover_measure(failover_id=failover.pk)
    failover.refresh_from_db()
    assert failover.stall_ms == pytest.approx(stall_ms, abs=10.1)
    assert failover.lost_ms == pytest.approx(stall_ms, abs=12)
    assert failover.transport_ms == pytest.approx(stall_ms, abs=20.1)
    assert failover.fault_at is None
    assert failover.counted_by == "hosts"


def test_cost_is_owed_at_most_what_the_other_links_carry(pair: SitePair, cut_at: datetime) -> None:
    """60 Mbit/s before the cut, 30 left: going on at 30 loses nothing."""
    failover = failover_make("fiber", last_heard_at=cut_at, at=cut_at + timedelta(milliseconds=30))
    _bins(cut_at, 0, 60_000_000, until_s=0)
    device = Device.objects.get(name="hq-server")
    after = [
        (
            (cut_at + timedelta(milliseconds=10 * step)).isoformat(),
            device.pk,
            "bulk",
            round(30e6 * PAYLOAD_SHARE / 800),
        )
        for step in range(220)
    ]
    samples_copy("wan_trafficbin", BIN_COLUMNS, after)
    assert failover_measure(failover_id=failover.pk)
    failover.refresh_from_db()
    assert failover.lost_ms == pytest.approx(0, abs=5)
    assert failover.stall_ms == 0


def test_fault_of_the_lab_is_where_the_cost_begins(pair: SitePair, cut_at: datetime) -> None:
    failover = failover_make(
        "fiber", last_heard_at=cut_at - timedelta(seconds=1), at=cut_at + timedelta(milliseconds=40)
    )
    for type_, subject, at in (
        ("lab.fault_started", "fiber", cut_at),
        ("lab.fault_started", "dsl", cut_at + timedelta(milliseconds=5)),
        ("lab.fault_started", "fiber", cut_at + timedelta(seconds=1)),
        ("lab.fault_cleared", "fiber", cut_at + timedelta(milliseconds=10)),
    ):
        Event.objects.create(type=type_, subject=subject, at=at, severity="info")
    _bins(cut_at, 100, 8_000_000)
    assert failover_measure(failover_id=failover.pk)
    failover.refresh_from_db()
    assert failover.fault_at == cut_at
    assert failover.stall_ms == pytest.approx(100, abs=10.1)


def _arrivals(device: str, cut_at: datetime, size_bytes: int, every: int = 1) -> None:
    """Report traffic in every n-th bin, except for the 100 ms after the cut."""
    steps = range(-110, 110)
    columns = {
        "at_s": [cut_at.timestamp() + step * 0.02 for step in steps],
        "link": ["fiber"] * len(steps),
        "cut_at_s": [cut_at.timestamp()] * len(steps),
        "bytes": [0 if 0 <= step < 5 or step % every else size_bytes for step in steps],
    }
    ingest_gateway_samples(Device.objects.get(name=device).pk, columns)


def test_acknowledgements_that_are_reported_first_do_not_decide_the_cost(pair: SitePair, monkeypatch) -> None:
    now = timezone.now()
    monkeypatch.setattr(timezone, "now", lambda: now)
    cut_at = now - timedelta(seconds=3)
    failover = failover_make("fiber", last_heard_at=cut_at, at=cut_at)
    _arrivals("gw-a", cut_at, 1000, every=2)
    assert not failover_measure(failover_id=failover.pk)
    _arrivals("gw-b", cut_at, 20_000)
    assert failover_measure(failover_id=failover.pk)
    assert _row()["stall_ms"] == pytest.approx(100, abs=1)


@pytest.mark.parametrize(("every", "counted_by"), [(1, "gateways"), (3, "")], ids=["steady", "now and then"])
def test_where_no_host_counts_the_gateways_tell_what_arrived(
    every: int, counted_by: str, pair: SitePair, cut_at: datetime
) -> None:
    cut_at -= OTHER_GATEWAY_WITHIN
    failover = failover_make("fiber", last_heard_at=cut_at, at=cut_at + timedelta(milliseconds=30))
    for device in ("gw-a", "hq-server"):  # who has no such link is not asked
        _arrivals(device, cut_at, 20_000, every)
    assert failover_measure(failover_id=failover.pk)
    row = _row()
    assert row["counted_by"] == counted_by
    assert row["stall_ms"] == (pytest.approx(100) if counted_by else None)
    assert row["lost_ms"] == (pytest.approx(100, abs=1) if counted_by else None)


@pytest.mark.parametrize("until_s", [None, 0.5])
def test_late_bins_are_waited_for(until_s: float | None, pair: SitePair, cut_at: datetime) -> None:
    failover = failover_make("fiber", last_heard_at=cut_at, at=cut_at)
    if until_s is not None:
        _bins(cut_at, 0, 8_000_000, until_s=until_s)
    assert not failover_measure(failover_id=failover.pk)
    for age, is_waited_for in ((timedelta(0), True), (GIVE_UP_AFTER, False)):
        FailoverEvent.objects.update(cost_due_at=timezone.now(), detected_at=timezone.now() - age)
        measure_costs()
        failover.refresh_from_db()
        assert bool(failover.cost_due_at) == is_waited_for
    assert failover.lost_ms is None


def test_measuring_twice_gives_the_same_and_a_failover_that_is_gone_is_done(
    pair: SitePair, cut_at: datetime
) -> None:
    failover = failover_make("fiber", last_heard_at=cut_at, at=cut_at)
    _bins(cut_at, 50, 8_000_000)
    before = None
    for _ in range(2):
        assert failover_measure(failover_id=failover.pk)
        row = _row()
        assert before in (None, row)
        before = row
    assert failover_measure(failover_id=failover.pk + 1)


def test_one_link_has_one_open_failover_says_the_database(pair: SitePair) -> None:
    from django.db import IntegrityError

    failover_make("fiber")
    with pytest.raises(IntegrityError), transaction.atomic():
        failover_make("fiber")
    failover_make("fiber", restored_at=timezone.now())
    assert WanLink.objects.get(link__name="fiber").failovers.count() == 2


def test_a_new_link_cannot_fail_until_it_has_worked(pair):
    WanLink.objects.update(first_up_at=None)
    record_failover(failed_event("fiber", at_s=NOW_S, has_worked=False).pk)
    record_restore(restored_event("fiber", at_s=NOW_S + 11).pk)
    record_failover(failed_event("fiber", "gw-b", NOW_S + 1, has_worked=False).pk)
    assert not FailoverEvent.objects.exists()
    record_failover(
        failed_event("fiber", at_s=NOW_S + 60, has_worked=False).pk
    )  # after a restart of the agent
    assert FailoverEvent.objects.count() == 1


def test_a_tunnel_report_of_a_link_that_is_deleted_meanwhile_is_dropped(pair, monkeypatch):
    def found_and_deleted(keys):
        found = known_links(keys)
        WanLink.objects.filter(link__name="fiber").delete()
        return found

    Link.objects.filter(name="fiber").update(tunnel_port=40_001)
    monkeypatch.setattr("apps.wan.pairs.portal.tunnels.known_links", found_and_deleted)
    tell("gw-a")
    assert not TunnelEnd.objects.exists()
