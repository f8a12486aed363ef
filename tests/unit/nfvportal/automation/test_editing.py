"""Rules over REST and in configuration files."""

import re

import pytest
import yaml

from nfvportal.plugins.registry import registry
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.automation.models import Rule
from nfvportal.portal.automation.services import rules_seed
from tests import CHECKOUT
from tests.support.automation import RULE, deliver, publish, rule_make
from tests.support.configuration import apply, assert_no_change, exported, rejected
from tests.support.people import token_client

pytestmark = pytest.mark.django_db
URL = "/api/v1/automation/rules/"
JSON = "application/json"


@pytest.fixture
def operator():
    return token_client("operator", can_write=True, name="olga")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"event": "wan.link_faild"}, "did you mean wan.link_failed?"),
        ({"conditions": [{"field": "x", "value": 1}]}, "conditions[0].field: must be one of reason"),
        ({"conditions": [{"field": "reason", "operator": "at_least", "value": 1}]}, "[0].operator: must be"),
        ({"conditions": [{"field": "reason", "value": "\0"}]}, "[0].value: must be text"),
        ({"conditions": [{"field": "device", "operator": "one_of", "value": []}]}, "at least one device"),
        ({"group_by": ["x"]}, "group_by[0]: must be one of"),
        ({"arguments": {}}, "arguments.reason: is required"),
        ({"arguments": {"reason": "a {link}"}}, "the event has no field link"),
        ({"arguments": {"reason": {"subject": None}}}, 'needs quotes in YAML: "{subject}"'),
        ({"arguments": {"reason": "a", "duration_s": "{reason}"}}, "must have the type integer"),
        ({"undo_event": "inventory.device_online", "group_by": ["reason"]}, "has no field reason"),
        ({"max_runs_per_hour": 0}, "max_runs_per_hour"),
        ({"runs_as_portal": True}, "is not a writable field"),
    ],
)
def test_invalid_rule_is_rejected_with_the_cause(operator, change, message):
    (error,) = operator.post(URL, RULE | change, JSON).json()["errors"]
    assert message in "{field}: {limit}".format(**error)


def test_operator_can_neither_write_nor_borrow_an_administrators_rule(operator):
    privileged = {"action": "wan.move_class", "arguments": {"traffic_class": "voice", "link": "fiber"}}
    assert (
        operator.post(URL, RULE | privileged, JSON).json()["detail"]
        == "wan.move_class requires the role admin"
    )
    for fields, status in ((privileged, 403), ({"name": "plain"}, 200)):
        url = f"{URL}{rule_make(**fields).pk}/"
        response = operator.patch(
            url, {"cooldown_s": 5}, JSON, headers={"If-Match": operator.get(url)["ETag"]}
        )
        assert response.status_code == status
    assert (response.json()["owner"], response.json()["runs_as_portal"]) == ("olga", False)
    assert AuditEntry.objects.get(action="automation.rule_update").before["cooldown_s"] == 0


def test_rule_of_a_disabled_app_names_the_cause_and_can_be_disabled(operator, monkeypatch):
    rule = rule_make()
    monkeypatch.setattr(registry(), "actions", {})
    monkeypatch.setattr(registry(), "apps", {})
    publish()
    assert deliver() == ["failed"]
    assert "needs the app chains, which is disabled" in rule.matches.get().detail
    assert operator.post(f"{URL}{rule.pk}/disable/").status_code == 200
    assert operator.post(f"{URL}{rule.pk}/enable/").status_code == 400
    assert_no_change({"automation_rules": []}, prune=True)


def test_shipped_rules_are_seeded_once_and_round_trip():
    rules_seed()
    rules = exported("automation_rules")
    assert [rule["is_enabled"] for rule in rules] == [False] * 4
    assert_no_change({"automation_rules": rules})
    assert len(apply({"automation_rules": rules[:3]}, prune=True)) == 1
    rules_seed()
    assert Rule.objects.count() == 3
    apply({"automation_rules": rules})
    assert exported("automation_rules") == rules
    unchosen = {"automation_rules": [{"name": "hold-chains-without-leader", "is_enabled": True}]}
    assert "choose at least one cluster" in rejected(unchosen)


def test_example_of_the_manual_applies():
    rules_seed()
    page = (CHECKOUT / "docs/automation.md").read_text()
    document = yaml.safe_load(re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1])
    assert len(apply(document)) == 2
    assert_no_change(document)
