"""What rules do with events: conditions, limits, loops, permissions and undo."""

import random
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from django.db import connection
from django.utils import timezone

from apps.chains.services import holds
from apps.chains.services.holds import hold_reasons
from nfvportal.plugins.registry import registry
from nfvportal.plugins.schema import Field
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.automation.arguments import filled_arguments
from nfvportal.portal.automation.conditions import are_met
from nfvportal.portal.automation.dry_run import dry_run
from nfvportal.portal.automation.models import Match
from nfvportal.portal.automation.services import rule_delete
from nfvportal.portal.automation.tasks import process_event, undo
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.models import ActionRun
from nfvportal.portal.inventory.models import Site
from tests.support.automation import deliver, publish, rule_make
from tests.support.interfaces import act
from tests.support.web import user_make
from tests.unit.wan.link_reports import _say

pytestmark = pytest.mark.django_db
ONLINE = "inventory.device_online"


def alarms():
    return list(
        Alarm.objects.filter(kind__startswith="automation.", lasts=True).values_list("words", flat=True)
    )


def test_matching_event_runs_the_action_once_as_the_owner():
    assert process_event.name not in publish().pending_tasks, "without a rule, no task is sent"
    rule_make(user_make("olga", "operator"), conditions=[{"field": "subject", "value": "gw"}])
    rule_make(name="off", is_enabled=False)
    event = publish(reason="{subject} {0.__class__}")
    publish("other")
    process_event(event.pk)
    assert deliver() == ["succeeded"]
    assert hold_reasons() == ["gw: {subject} {0.__class__}"]
    entry = AuditEntry.objects.get(action="interfaces.action_run")
    assert (entry.actor, entry.after["via"]) == ("olga", "rule hold")


@pytest.mark.parametrize(
    ("operator", "value", "matching", "others"),
    [
        ("equals", False, False, [True]),
        ("not_equals", "a", "b", ["a"]),
        ("one_of", ["ab"], "ab", ["a"]),
        ("contains", "b", "abc", ["a", 7]),
        ("at_least", 3, 3, [2.9, "4"]),
        ("at_most", 3, 0, [4]),
        ("in_network", "10.0.0.0/8", "10.1.2.3", ["11.0.0.1", "::1", "x"]),
    ],
)
def test_operators(operator, value, matching, others):
    conditions = [{"field": "x", "operator": operator, "value": value}]
    assert are_met(conditions, {"x": matching})
    assert not any(are_met(conditions, {"x": other}) for other in [*others, None])


def test_references_keep_their_type_in_nested_values_and_messages_are_shortened():
    inputs = registry().actions["mptcp.block_connection"].input
    arguments = {"subflows": [{"src_port": "{port}"}], "tokens": "{missing}", "reason": "{port} {text}"}
    event = dict.fromkeys(("port", "missing", "text"), Field("string"))
    filled = filled_arguments(arguments, inputs, event, {"port": 80, "text": "x" * 5000})
    assert filled == {"subflows": [{"src_port": 80}], "tokens": None, "reason": "80 " + "x" * 997}


def test_count_and_cooldown_are_per_group_and_the_hourly_limit_is_shared():
    rule_make(min_events=2, cooldown_s=60, max_runs_per_hour=2)
    publish("a", age_s=1000)  # from an agent's backlog
    for subject in "abaabcc":
        publish(subject)
    assert deliver() == [*["counted"] * 3, "succeeded", "cooldown", "succeeded", "counted", "rate_limited"]
    assert "hourly limit of 2" in alarms()[0]


@pytest.mark.slow
def test_dry_run_predicts_the_live_outcomes_and_changes_nothing():
    rule = rule_make(min_events=2, within_s=400, cooldown_s=300, max_runs_per_hour=4)
    chance, at = random.Random(1), timezone.now() - timedelta(hours=20)
    for _ in range(60):
        at += timedelta(seconds=chance.randrange(300))
        Event.objects.filter(pk=publish(chance.choice("ab")).pk).update(at=at, created_at=at)
    predicted = [each.match.outcome for each in reversed(dry_run(rule, 24).matches)]
    assert (Match.objects.count(), hold_reasons()) == (0, [])
    assert predicted == deliver()
    assert set(predicted) == {"counted", "succeeded", "cooldown", "rate_limited"}


def test_two_rules_that_trigger_each_other_stop(pair):
    _say("up")
    arguments = {"link": "{link}"}
    rule_make(name="undrain", event="wan.link_drained", action="wan.undrain_link", arguments=arguments)
    rule_make(name="drain", event="wan.link_undrained", action="wan.drain_link", arguments=arguments)
    act("wan.drain_link", link="fiber")
    assert deliver() == ["succeeded", "succeeded", "loop"]
    assert "undrain → drain" in alarms()[0]


@pytest.mark.parametrize(
    "change",
    [
        lambda user: user.groups.clear(),
        lambda user: user.delete(),
        lambda user: type(user).objects.update(is_active=False),
        lambda user: SiteLimit.objects.create(user=user, site=Site.objects.create(name="s")),
    ],
)
def test_rule_stops_when_its_owner_loses_permission(change):
    change(rule_make(user_make("olga", "operator")).owner)
    publish()
    assert (deliver(), hold_reasons()) == (["failed"], [])
    assert "Its owner" in alarms()[0]


def test_failing_rule_does_not_stop_the_next():
    rule_make(name="a", action="chains.roll_back", arguments={"chain": "{subject}"})
    rule_make(name="b")
    publish()
    assert deliver() == ["failed", "succeeded"]
    assert "there is no chain 'gw'" in alarms()[0]


def test_undo_event_releases_its_group_even_after_the_rule_was_deleted():
    rule = rule_make(user_make("olga", "operator"), undo_event=ONLINE)
    publish("a")
    publish("b")
    deliver()
    rule_delete(rule=rule, actor=rule.owner)
    publish("a", ONLINE)
    deliver()
    assert hold_reasons() == ["b: timeout"]


@pytest.mark.parametrize("order", [(1, 0, 2), (0, 2, 1), (2, 1, 0)])
def test_events_may_be_processed_in_any_order(order):
    rule_make(undo_event=ONLINE)
    events = [publish(reason="first"), publish(type=ONLINE), publish(reason="second")]
    for index in order:
        process_event(events[index].pk)
    undo()
    assert hold_reasons() == ["gw: second"]


def test_timed_undo_is_retried(monkeypatch):
    rule_make(undo_after_s=3600)
    publish()
    deliver()
    undo()
    assert hold_reasons()
    scheduled = Match.objects.exclude(undo_at=None)
    with monkeypatch.context() as patch:
        patch.setattr(holds, "hold_release", lambda hold_id: 1 / 0)
        scheduled.update(undo_at=timezone.now())
        undo()
    assert "attempt 1 of 10 failed" in alarms()[0]
    scheduled.update(undo_at=timezone.now())
    undo()
    assert (hold_reasons(), alarms(), scheduled.count()) == ([], [], 0)


@pytest.mark.django_db(transaction=True)
def test_limit_holds_across_workers():
    ids = [publish(str(number)).pk for number in range(6)]
    rule_make(max_runs_per_hour=3)

    def work(event_id):
        try:
            process_event(event_id)
        finally:
            connection.close()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, sorted(ids * 2)))
    assert (Match.objects.count(), ActionRun.objects.count()) == (6, 3)
