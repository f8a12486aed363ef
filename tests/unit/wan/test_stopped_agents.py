"""A site is unreachable only if its gateway does not reply to pings either."""

from datetime import timedelta

import pytest
from django.utils import timezone

from apps.wan.history.portal.models import PeerLoss
from apps.wan.pairs.portal.models import LinkState
from apps.wan.tasks import check_unreachable, record_reachability
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.site_status import site_statuses
from tests.unit.wan.link_reports import _say

pytestmark = pytest.mark.django_db
UNREACHABLE, NO_FAILOVER = ["wan.site_cut_off"], ["wan.failover_off"]


@pytest.fixture(autouse=True)
def silent_branch(pair):
    Device.objects.update(status="online", roles=[])
    Device.objects.filter(name="gw-a").update(status="offline", roles=["wan.gateway"])
    _say("up")
    LinkState.objects.filter(device__name="gw-b").update(state="unknown", direction="rx")
    emit("all_silent")


def emit(kind, device="gw-b"):
    sender, data = Device.objects.get(name=device), {"pair": "branch-hq"}
    event = Event.objects.create(type=f"wan.{kind}", at=timezone.now(), device_id=sender.pk, data=data)
    record_reachability(event.pk)


def let_pings_end():
    PeerLoss.objects.update(began_at=timezone.now() - timedelta(seconds=11))


def lasting():
    return list(Alarm.objects.filter(lasts=True).values_list("kind", flat=True))


def checked():
    check_unreachable()
    return lasting()


def branch_state():
    (status,) = site_statuses(Site.objects.filter(name="branch"), Alarm.objects.filter(lasts=True))
    return status.state


def test_a_stopped_agent_is_no_outage_until_the_replies_end():
    assert checked() == []
    emit("peer_forwarding")
    let_pings_end()
    assert (checked(), branch_state()) == (NO_FAILOVER, "offline")
    assert Alarm.objects.get().words.startswith("The agent of gw-a is offline. Its gateway still replies")
    emit("peer_not_forwarding")
    assert (lasting(), branch_state()) == (UNREACHABLE, "down")


def test_a_gateway_that_does_not_reply_is_unreachable_until_a_late_report_says_otherwise():
    let_pings_end()
    assert checked() == UNREACHABLE
    emit("peer_forwarding")
    assert lasting() == NO_FAILOVER


def test_the_pings_of_an_offline_gateway_prove_nothing():
    emit("peer_forwarding")
    Device.objects.update(status="offline")
    assert checked() == UNREACHABLE


def test_a_silence_that_both_gateways_report_waits_for_no_pings():
    Device.objects.update(status="online")
    emit("all_silent", "gw-a")
    assert checked() == UNREACHABLE
