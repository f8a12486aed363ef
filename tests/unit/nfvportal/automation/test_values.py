"""Nested values of events in rules and logs, and rules as users type them."""

from pathlib import Path

import pytest

from apps.chains.services.holds import hold_reasons
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.automation.decisions import action_input, match_of
from nfvportal.portal.automation.models import Match, Rule
from nfvportal.portal.automation.services import rule_save
from nfvportal.portal.automation.tasks import check_rules
from nfvportal.portal.config.bundle import bundle_read
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.config.services import config_apply, config_diff
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.words import event_sentence
from nfvportal.portal.interfaces.models import ActionRun
from tests.support.automation import RULE, deliver, publish, rule_make
from tests.support.configuration import apply, assert_no_change, exported, rejected

pytestmark = pytest.mark.django_db
CASES = Path(__file__).parent / "cases"
NF_EVENT = {"event": "chains.nf_event", "arguments": {"reason": "{details.domain}"}}


def case_rule(name):
    files = [(name, (CASES / f"rule-{name}.yml").read_bytes())]
    config_apply(bundle_read(files), actor="ci")
    assert config_diff(bundle_read(files), actor="ci").changes == []
    return rule_save(rule=Rule.objects.get(), fields={"is_enabled": True}, actor=SystemActor("ci"))


def emit(**details):
    return publish(type="chains.nf_event", instance="dns", name="blocked", details=details)


def test_case_yes_is_true():
    assert case_rule("boolean-yes").conditions[0]["value"] is True


def test_case_condition_on_an_emitted_value():
    case_rule("dotted-condition")
    emit(domain="other.example")
    emit()
    event = emit(domain="ads.example")
    assert deliver() == ["succeeded"]
    assert Match.objects.get().event_id == event.pk


def test_case_emitted_value_as_an_argument():
    case_rule("dotted-placeholder")
    emit(domain="ads.example")
    deliver()
    assert hold_reasons() == ["ads.example"]


@pytest.mark.parametrize(
    ("operator", "value", "matching", "others"),
    [
        ("equals", "53", [53, "53", 53.0], [54, "053", [53]]),
        ("equals", 53, [53, "53"], ["x"]),
        ("equals", "yes", [True, "yes"], [False, "on"]),
        ("not_equals", "no", [True, "x"], [False]),
        ("one_of", ["a", "1"], ["a", 1], ["A", 2]),
        ("contains", 53, [[53], "port 53"], [[5], 53]),
        ("at_least", "2,5", [3, "2.5"], [2, "many"]),
        ("in_network", "10.0.0.0/8", ["10.0.0.1"], [167772161, "::1"]),
    ],
)
def test_a_nested_value_is_compared_by_its_own_type(operator, value, matching, others):
    rule = rule_make(**NF_EVENT, conditions=[{"field": "details.a.0", "operator": operator, "value": value}])
    found = [each for each in (*matching, *others, None) if match_of(rule, emit(a=[each]))]
    assert found == matching


def test_groups_by_a_nested_value():
    rule_make(**NF_EVENT, group_by=["details.domain"], min_events=2)
    for domain in ("a.example", "b.example", "b.example"):
        emit(domain=domain)
    assert deliver() == ["counted", "counted", "succeeded"]
    assert hold_reasons() == ["b.example"]


def test_references_inside_a_free_form_argument():
    request = {"name": "{details.name}", "priority": "{details.n}", "title": "a{2} {details.n}"}
    rule = rule_make(event="chains.nf_event", action="slices.request", arguments={"request": request})
    assert action_input(rule, emit(name="x", n=7)) == {
        "request": {"name": "x", "priority": 7, "title": "a{2} 7"}
    }
    with pytest.raises(InvalidInputError, match=r"arguments\.request\.name: the event has no field nmae"):
        rule_save(rule=rule, fields={"arguments": {"request": {"name": "{nmae}"}}}, actor=SystemActor("ci"))


def test_units_and_capitals():
    conditions = [
        {"field": "severity", "operator": "One_Of", "value": ["High"]},
        {"field": "rule_id", "value": 2012647},
        {"field": "subflows.0.dst_port", "value": "443"},
    ]
    arguments = {"reason": "x", "duration_s": "2 h"}
    typed = {
        "event": "chains.nf_alert",
        "conditions": conditions,
        "arguments": arguments,
        "within_s": "5 min",
    }
    apply(document := {"automation_rules": [RULE | typed]})
    rule = Rule.objects.get()
    assert [each["value"] for each in rule.conditions] == [["high"], "2012647", 443]
    assert (rule.within_s, rule.arguments["duration_s"]) == (300, 7200)
    assert_no_change(document)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"arguments": {"reason": "{detail.domain}"}}, "no field detail.domain; its fields are"),
        ({"arguments": {"reason": "a {name.first}"}}, "no field name.first"),
        ({"arguments": {"reason": "{details['domain']}"}}, "details.NAME"),
        ({"arguments": {"reason": "{{ details.domain }}"}}, "write {details.domain}"),
        ({"arguments": {"reason": {"details.domain": None}}}, "needs quotes"),
        ({"conditions": [{"field": "details", "value": "a"}]}, "such as details.NAME"),
        ({"conditions": [{"field": "details.", "value": "a"}]}, "conditions[0].field: must be one of"),
        ({"conditions": [{"field": "details.a", "value": {}}]}, "conditions[0].value"),
        ({"group_by": ["name.first"]}, "group_by[0]"),
        ({"cooldown_s": "5 m"}, "cooldown_s: must be a duration"),
    ],
)
def test_new_input_is_rejected(change, message):
    assert message in rejected({"automation_rules": [RULE | NF_EVENT | change]})


def test_a_stored_rule_with_an_unknown_placeholder_runs_with_an_alarm():
    rule_make()
    Rule.objects.update(arguments={"reason": "{subject} {details.domain}"})
    publish()
    check_rules()
    assert (deliver(), hold_reasons()) == (["succeeded"], ["gw {details.domain}"])
    assert (
        "no field details.domain"
        in Alarm.objects.get(kind="automation.unknown_placeholder", lasts=True).words
    )
    assert_no_change({"automation_rules": exported("automation_rules")})
    apply({"automation_rules": [RULE]})
    check_rules()
    assert not Alarm.objects.filter(lasts=True).exists()


def test_logs_show_values():
    data = {"instance": "dns", "name": "seen", "details": {"path": "../a", "score": 0.04, "ports": [53]}}
    event = Event(type="chains.nf_event", device_name="s1", data=data)
    assert event_sentence(event) == "dns on s1 reported seen: path=../a, score=0.04, ports=[53]."
    run = ActionRun(input={"request": {"name": "a", "key": "b"}, "other": None})
    assert run.input_texts == {"request": "name=a, key=secret"}
