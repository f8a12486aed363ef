"""An outage of many branches costs few queries, takes critical events first, and is named after its cause."""

import time
from itertools import count
from unittest.mock import patch

import pytest
from django.core.cache import cache
from django.db import connection
from django.test.utils import CaptureQueriesContext

from apps.wan.gateway.portal import reactions
from apps.wan.pairs.portal.models import FailoverEvent, LinkLatest, MapEpoch
from apps.wan.tasks import check_unreachable, reconcile
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear
from nfvportal.portal.events import bulk_reactions
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.samples import samples_ingest
from nfvportal.portal.fleet.sessions import Delivery, agent_events_store
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.standby import standbys_with
from nfvportal.portal.notices.words import sentence_of
from tests.unit.wan.branches import branches_make, headquarters_make

pytestmark = pytest.mark.django_db
NUMBERS, IDS = range(1, 13), count(1)


def report(device, event, **data):
    frame = {
        "id": next(IDS),
        "boot_id": "b",
        "role": "wan.gateway",
        "event": event,
        "at_s": time.time(),
        "data": data,
    }
    return Delivery(Device.objects.get(name=device).pk, device, [frame], 0)


def failure(number, device=""):
    times = dict.fromkeys(("last_heard_at_s", "detected_at_s", "acted_at_s"), time.time())
    facts = {"link": f"b{number}-fiber", "pair": f"b{number}-hq", "direction": "rx", "moves": [], **times}
    return report(device or f"b{number}-gw", "wan.link_failed", detection_ms=1, action_ms=1, **facts)


def state(number, word, device=""):
    told = {"state": word, "direction": "" if word == "up" else "rx", "since_s": time.time()}
    links = [{"name": f"b{number}-{name}", **told} for name in ("fiber", "dsl")]
    return report(device or f"b{number}-gw", "wan.gateway.state", pairs=[{"links": links}])


def process(deliveries):
    agent_events_store(deliveries)
    while bulk_reactions.bulk_reactions_run():
        pass


@pytest.fixture(autouse=True)
def _branches(db):
    branches_make(NUMBERS, headquarters_make())
    Device.objects.update(status="online")
    process([state(number, "up", device) for number in NUMBERS for device in ("", "hq-gw")])


def test_the_queries_do_not_grow_with_the_failures(monkeypatch):
    monkeypatch.setattr(bulk_reactions, "BUDGET_S", 600)
    counts = []
    for numbers in (NUMBERS[:2], NUMBERS[2:]):
        deliveries = [failure(number, device) for number in numbers for device in ("", "hq-gw")]
        with CaptureQueriesContext(connection) as queries:
            process(deliveries * 2)
        counts.append(len(queries))
    assert counts[0] == counts[1]
    assert [len(row.reports) for row in FailoverEvent.objects.all()] == [2] * 12
    assert (
        Alarm.objects.filter(kind="wan.link_down").count()
        == MapEpoch.objects.filter(reason__endswith="failed").count()
        == 12
    )


def test_the_sender_is_looked_up_once_for_all_its_events():
    deliveries = [failure(number, "hq-gw") for number in NUMBERS]
    with patch("nfvportal.portal.inventory.standby.standbys_with", wraps=standbys_with) as lookup:
        agent_events_store(deliveries)
    assert lookup.call_count == 1


def test_the_samples_of_all_gateways_are_stored_together(django_assert_max_num_queries):
    gateways = Device.objects.filter(pairs_a__isnull=False).select_related("site")
    batches = [
        ("wan.gateway", row.pk, {"at_s": [time.time()], "link": [f"{row.site.name}-dsl"]}) for row in gateways
    ]
    samples_ingest(batches[:1])  # it may create a partition
    with django_assert_max_num_queries(11):
        samples_ingest(batches)
    assert LinkLatest.objects.count() == 12


def test_a_silent_site_overtakes_a_storm_and_bookkeeping_waits(monkeypatch):
    monkeypatch.setattr(bulk_reactions, "BATCH_SIZE", 3)
    monkeypatch.setattr(bulk_reactions, "STORM_FROM_EVENTS", 5)
    unanswered = report("hq-gw", "wan.all_silent", pair="b12-hq", since_s=time.time() - 15)
    silence = [unanswered, state(12, "unknown", "hq-gw")]
    agent_events_store([*map(failure, NUMBERS[:-1]), *silence])
    cache.delete("storm:test")
    assert [bulk_reactions.yields_to_storm("test") for _ in range(2)] == [False, True]
    process([])
    assert "wan.site_cut_off" in Alarm.objects.order_by("pk").values_list("kind", flat=True)[:3]
    assert not bulk_reactions.yields_to_storm("test")


def test_the_path_of_an_alarm_has_a_queue_of_its_own():
    queues = {row.task: row.queue for row in registry().schedule}
    assert {queues[task] for task in ("events.react", "alarms.sweep", "notices.sweep")} == {"notices"}
    assert "notices" not in {
        queues[task] for task in ("inventory.reconcile", "wan.measure_costs", "wan.rollup")
    }


def test_events_of_a_batch_that_fails_go_to_their_own_tasks(monkeypatch):
    sent = []
    monkeypatch.setattr(reactions, "gateway_events_record", lambda events: 1 / 0)
    monkeypatch.setattr("nfvportal.portal.events.services.app.send_task", lambda task, **_: sent.append(task))
    process([failure(1), failure(2)])
    assert sent == ["wan.record_failover"] * 2
    assert [row.pending_tasks for row in Event.objects.filter(type="wan.link_failed")] == [sent[:1]] * 2


def test_a_headquarters_is_named_once_no_branch_reaches_it():
    def title():
        check_unreachable()
        return sentence_of(Alarm.objects.filter(lasts=True), dict(Site.objects.values_list("pk", "name")))

    process([state(number, "unknown") for number in NUMBERS[:-1]])
    assert title().startswith("b1, b10")
    process([state(12, "unknown")])
    assert title().startswith("Headquarters hq-gw unreachable: b1, b10")
    assert (
        Alarm.objects.filter(kind="wan.site_cut_off", causes=["headquarters hq-gw unreachable"]).count() == 12
    )


def test_a_periodic_check_that_read_before_a_failure_does_not_end_its_alarm(monkeypatch):
    def fail_meanwhile(*_, **__):
        monkeypatch.undo()
        process([failure(1)])

    monkeypatch.setattr(reactions.maps, "maps_compare", fail_meanwhile)
    reconcile()
    assert Alarm.objects.get(kind="wan.link_down").lasts


def test_an_alarm_that_was_cleared_by_mistake_returns():
    process([failure(1)])
    alarm_clear(kind="wan.link_down", key=Alarm.objects.get(kind="wan.link_down").key)
    reconcile()
    assert Alarm.objects.get(kind="wan.link_down").lasts
