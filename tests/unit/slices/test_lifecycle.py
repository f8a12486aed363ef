"""What the gateways are to enforce as slices are built, changed, rolled back and scheduled."""

import pytest

from apps.slices.models import Slice
from apps.slices.services.lifecycle import slice_delete, slice_replan, slice_save
from apps.slices.services.network import RejectedError
from apps.wan.pairs.portal.models import LinkLatest, LinkState
from nfvportal.plugins.registry import registry
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.contract import StateConflictError
from tests.support.chains import runnable
from tests.support.interfaces import act, check_event
from tests.unit.slices.network import MONITOR, advance, booked, create, settle

pytestmark = pytest.mark.usefixtures("network")


def test_a_slice_that_one_gateway_does_not_confirm_is_removed_and_retried(clock):
    create()
    assert settle(sides="a") == {"s1": "deploying"}
    clock(1, "00:02")
    assert (advance(), booked(), booked("gw-b")) == ({"s1": "failed"}, [], [])
    assert "gw-b" in Slice.objects.get().problem
    clock(1, "00:03")
    assert (advance(), settle(), booked()) == ({"s1": "deploying"}, {"s1": "active"}, [("fiber", 10)])
    events = list(Event.objects.filter(subject="s1").order_by("pk"))
    assert [event.type for event in events] == ["slices.admitted", "slices.failed", "slices.active"]
    check_event(events[1])


@pytest.mark.slow
def test_failed_changes_return_to_the_confirmed_version_whose_bandwidth_was_kept():
    row = create(1, 40)
    settle()
    for rate in ("20M", "10M"):
        slice_save(row, {"guaranteed_bps": rate}, None)
    assert booked() == [("fiber", 10)]
    with pytest.raises(RejectedError, match="fiber has 5 Mbit/s free"):
        create(2, 30)
    assert (settle(problem="has no HTB"), booked()) == ({"s1": "active"}, [("fiber", 40)])
    assert Slice.objects.get().request == row.request
    assert "has no HTB" in Slice.objects.get().problem


def test_a_chain_that_cannot_be_created_leaves_no_reservation(box):
    runnable("slice-s1")
    with pytest.raises(StateConflictError, match="already exists"):
        create(functions=MONITOR)
    assert (advance(), booked()) == ({}, [])


@pytest.mark.slow
def test_day_and_night_slices_share_a_link(clock):
    common = {"time_zone": "Europe/Paris", "ends_at": "2046-01-09"}
    weekdays = ["mon", "tue", "wed", "thu", "fri"]
    create(
        1, 40, priority=900, window={**common, "start_time": "08:00", "end_time": "18:00", "days": weekdays}
    )
    create(2, 30, window={**common, "start_time": "18:00", "end_time": "08:00"})
    for day, hour, rates in [
        (1, "06:59", [30]),
        (1, "07:00", [40]),
        (1, "17:00", [30]),
        (6, "12:00", []),
        (8, "12:00", [40]),
    ]:
        settle()
        clock(day, hour)
        advance()
        assert booked() == [("fiber", rate) for rate in rates], (day, hour)
    clock(8, "23:00")
    assert (advance(), booked()) == ({"s1": "expired", "s2": "expired"}, [])


def test_a_booking_stands_if_its_link_is_down_when_the_window_opens(clock):
    create(1, 40, window={"days": ["tue"]})
    LinkState.objects.filter(wan_link__link__name="fiber").update(state="down")
    clock(2, "00:00")
    assert (advance(), booked()) == ({"s1": "deploying"}, [("fiber", 40)])


@pytest.mark.slow
def test_replanning_moves_only_when_needed_and_rebuilds_lost_parts():
    row = create(latency_ms=40)
    settle()
    assert not slice_replan(row, reason="test")
    LinkLatest.objects.filter(wan_link__link__name="fiber").update(rtt_ms=50)
    assert slice_replan(row, reason="test")
    settle()
    with pytest.raises(RejectedError, match="latency"):
        slice_replan(row, reason="test", avoid=["dsl"])
    assert booked() == [("dsl", 10)]
    act("wan.release", name="slice:s1:1")
    assert act("slices.replan", slice="s1").output == {"is_changed": True}
    assert booked() == [("dsl", 10)]


@pytest.mark.slow
@pytest.mark.parametrize("app", ["wan", "chains"])
def test_a_slice_stays_whole_while_an_app_is_disabled(box, clock, monkeypatch, app):
    row = create(functions=MONITOR, window={"days": ["mon"]})
    with monkeypatch.context() as patch:
        for table in ("apps", "queries", "actions"):
            kept = {
                name: each for name, each in getattr(registry(), table).items() if not name.startswith(app)
            }
            patch.setattr(registry(), table, kept)
        for call in (lambda: create(2, functions=MONITOR), lambda: slice_delete(row, None)):
            with pytest.raises(StateConflictError, match=f"app {app}, which is disabled"):
                call()
        if app == "chains":
            slice_delete(create(2), None)
        clock(2, "00:00")
        assert (advance(), booked()) == ({"s1": "deploying"}, [("fiber", 10)])
    clock(2, "00:01")
    assert (advance(), booked()) == ({"s1": "scheduled"}, [])
