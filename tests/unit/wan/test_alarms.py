"""Alarms of site pairs: one per cause, with words that say what to do; a failover that worked is none."""

from datetime import timedelta

import pytest
from django.db import connection
from django.db.models import F
from django.test.utils import CaptureQueriesContext
from django.utils import timezone

from apps.wan.pairs.portal.models import LinkState, SitePair
from apps.wan.pairs.portal.services import pairs_delete
from apps.wan.tasks import reconcile, record_failover, record_restore
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceMark, Interface
from tests.support.demo import failed_event, restored_event
from tests.unit.wan.branches import branches_make, headquarters_make
from tests.unit.wan.link_reports import _agent_connects, _lasting, _measure, _say

pytestmark = pytest.mark.django_db


def test_link_that_fails_is_told_at_once_and_cleared_when_it_is_back(pair: SitePair) -> None:
    _say("up")
    record_failover(failed_event("dsl").pk)
    cause = Alarm.objects.get(lasts=True)
    assert (cause.kind, cause.subject, cause.opened_at) == ("wan.link_down", "dsl", None)
    assert cause.words.startswith("dsl is down")
    record_restore(restored_event("dsl").pk)
    assert not Alarm.objects.filter(lasts=True).exists()


@pytest.mark.slow
@pytest.mark.long
def test_link_that_flaps_is_one_alarm_with_a_count(pair: SitePair, monkeypatch: pytest.MonkeyPatch) -> None:
    _say("up")
    begin = timezone.now()
    for number in range(50):
        for event, after_s in ((failed_event, 0), (restored_event, 5)):
            now = begin + timedelta(seconds=70 * number + after_s)
            monkeypatch.setattr(timezone, "now", lambda now=now: now)
            (record_failover if event is failed_event else record_restore)(event("dsl").pk)
    alarm = Alarm.objects.get(opened_at__isnull=False)
    assert (alarm.kind, alarm.count, alarm.is_open) == ("wan.link_down", 50, True)


def test_ends_that_do_not_hear_each_other_are_cut_off_or_failover_is_off(pair: SitePair) -> None:
    assert _lasting() == {}, "a gateway that never joined is awaited"
    Device.objects.update(status="online")
    assert _lasting() == {"wan.failover_off": "branch-hq"}, "no word from anybody yet"
    _say("up")
    assert _lasting() == {}
    _say("unknown", direction="rx")
    _measure(rx_bps=80_000)
    assert _lasting() == {"wan.failover_off": "branch-hq"}
    assert "UDP port 3784" in Alarm.objects.get(lasts=True).words
    _measure(rx_bps=0)
    assert _lasting() == {"wan.site_cut_off": "branch-hq"}
    _say("down", "dsl")
    assert _lasting() == {"wan.site_cut_off": "branch-hq", "wan.link_down": "dsl"}, (
        "cut off one after another"
    )
    _say("up")
    assert _lasting() == {}


def test_gateway_whose_peer_has_never_joined_or_awaits_its_configuration_raises_no_alarm(
    pair: SitePair,
) -> None:
    Device.objects.filter(name="gw-b").update(status="online")
    _say("unknown", direction="rx")
    LinkState.objects.filter(device__name="gw-a").delete()
    assert _lasting() == {}
    Device.objects.update(status="online")
    DeviceMark.objects.create(device_id=pair.gateway_a_id)
    assert _lasting() == {}, "its configuration is not computed yet"
    marked_reconcile()
    assert _lasting() == {}, "nor applied"
    DesiredState.objects.update(applied_revision=F("revision"))
    assert _lasting() == {"wan.site_cut_off": "branch-hq"}


def test_incomplete_pair_is_an_alarm_while_its_gateways_await_a_configuration(pair: SitePair) -> None:
    Interface.objects.filter(device__name="gw-b", name="wan-dsl").update(addresses=[])
    Device.objects.update(status="online")
    DeviceMark.objects.create(device_id=pair.gateway_b_id)
    _say("unknown", direction="rx")
    LinkState.objects.filter(device__name="gw-b").delete()
    assert _lasting() == {"wan.pair_incomplete": "branch-hq"}


def test_gateway_that_has_just_started_gets_time_to_reach_its_peer(pair: SitePair) -> None:
    Device.objects.update(status="online")
    _agent_connects("gw-a", is_new_boot=True)
    _agent_connects("gw-b", is_new_boot=False)
    _say("unknown", direction="rx")
    assert _lasting() == {}
    Event.objects.filter(subject="gw-a").update(created_at=timezone.now() - timedelta(minutes=1))
    assert _lasting() == {"wan.site_cut_off": "branch-hq"}, "a reconnect is no start"
    _agent_connects("gw-a", is_new_boot=True)
    assert _lasting() == {"wan.site_cut_off": "branch-hq"}, "a restart ends no alarm"


def test_links_that_fail_just_after_a_start_are_an_alarm_at_once(pair: SitePair) -> None:
    _agent_connects("gw-a", is_new_boot=True)
    _say("down")
    assert "wan.site_cut_off" in _lasting()


def test_last_link_of_three_is_a_warning_of_its_own(pair: SitePair) -> None:
    _say("up", "fiber")
    _say("down", "dsl", "lte", direction="both")
    assert _lasting().keys() == {"wan.link_down", "wan.failover_off"}
    assert Alarm.objects.filter(kind="wan.link_down", lasts=True).count() == 2


def test_link_that_loses_packets_is_an_alarm_and_one_that_pauses_is_none(pair: SitePair) -> None:
    _say("up")
    _say("pausing", "lte")
    assert _lasting() == {}
    _say("lossy", "dsl")
    assert _lasting() == {"wan.link_lossy": "dsl"}
    assert Alarm.objects.get(lasts=True).words.startswith("dsl is losing packets")


def test_pair_that_cannot_be_set_up_says_why_and_takes_its_alarms_along(pair: SitePair) -> None:
    Interface.objects.filter(device__name="gw-b", name="wan-dsl").update(addresses=[])
    assert _lasting() == {}, "its gateway has not joined yet, and may tell the address"
    _say("up")
    assert _lasting() == {"wan.pair_incomplete": "branch-hq"}
    assert "interface gw-b:wan-dsl: needs an IPv4 address" in Alarm.objects.get(lasts=True).words
    pairs_delete(pairs=[pair], actor=None)
    assert not Alarm.objects.filter(lasts=True).exists()


def test_proxy_whose_gateway_lost_its_address_in_the_inventory_says_so(pair: SitePair) -> None:
    _say("up")
    SitePair.objects.update(has_tcp_proxy=True)
    assert _lasting() == {}
    Interface.objects.filter(device__name="gw-b", name="lan0").update(addresses=[])
    assert _lasting() == {"wan.proxy_off": "branch-hq"}
    assert "needs an address of the headquarters' gateway" in Alarm.objects.get(lasts=True).words
    SitePair.objects.update(has_tcp_proxy=False)
    assert _lasting() == {}


@pytest.mark.slow
@pytest.mark.long
def test_comparison_of_200_pairs_writes_nothing_while_nothing_is_new() -> None:
    branches_make(range(1, 201), headquarters_make())
    _say("up")
    _say("down", "b7-dsl")
    reconcile()
    with CaptureQueriesContext(connection) as queries:
        reconcile()
    assert len(queries) <= 25
    assert not [
        row for row in queries if not row["sql"].lstrip().startswith("SELECT") or "FOR UPDATE" in row["sql"]
    ]
