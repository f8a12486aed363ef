"""Secrets and deep nesting in a rule's arguments."""

import json
from importlib import import_module

import pytest
from cryptography.fernet import Fernet
from django.apps import apps
from django.db import connection

from nfvportal.plugins import Action, Field
from nfvportal.plugins.registry import registry
from nfvportal.portal.automation.models import Rule
from nfvportal.portal.config.services import config_export
from nfvportal.portal.interfaces.models import ActionRun
from tests.support.automation import RULE, publish
from tests.support.configuration import apply, assert_no_change, exported, rejected
from tests.support.people import session_client, token_client

pytestmark = pytest.mark.django_db
URL, JSON, SECRET = "/api/v1/automation/rules/", "application/json", "opensesame"
ARGUMENTS = {"url": "https://a.test", "password": SECRET, "more": {"peers": [{"api_key": SECRET}]}}
CALL = RULE | {"action": "chains.call", "arguments": ARGUMENTS}


@pytest.fixture
def operator(monkeypatch):
    inputs = {"url": Field("string"), "password": Field("string"), "more": Field("object", default={})}
    monkeypatch.setitem(registry().actions, "chains.call", Action("", "Call", input=inputs))
    return token_client("operator", can_write=True)


def test_nothing_shows_a_secret_of_a_rule(operator):
    publish()
    made = operator.post(URL, CALL, JSON)
    number, viewer = made.json()["id"], session_client("viewer")
    paths = [URL, f"{URL}{number}/", f"{URL}{number}/dry-run/", f"/automation/rules/{number}/"]
    for text in (made.text, json.dumps(config_export()), *(viewer.get(path).text for path in paths)):
        assert "a.test" in text
        assert SECRET not in text


def test_a_secret_stays_only_while_its_destination_does(operator):
    made = operator.post(URL, CALL, JSON).json()
    path, shown = f"{URL}{made['id']}/", made["arguments"]

    def patch(**fields):
        return operator.patch(path, fields, JSON, headers={"If-Match": operator.get(path)["ETag"]})

    assert patch(arguments=shown, cooldown_s=5).status_code == 200
    assert operator.post(f"{path}disable/").status_code == 200
    moved = patch(arguments=shown | {"url": "https://b.test"})
    assert (moved.status_code, moved.json()["errors"][0]["field"]) == (400, "arguments.password")

    document = {"automation_rules": exported("automation_rules")}
    assert_no_change(document)
    document["automation_rules"][0]["arguments"]["url"] = "https://b.test"
    assert "must be given again" in rejected(document)
    assert Rule.objects.get().arguments == ARGUMENTS


@pytest.mark.parametrize(
    ("model", "column", "migration"),
    [
        (Rule, "arguments", "automation.migrations.0002_sealed_arguments"),
        (ActionRun, "input", "interfaces.migrations.0002_sealed_inputs"),
        (ActionRun, "undo_input", "interfaces.migrations.0002_sealed_inputs"),
    ],
)
def test_the_database_holds_no_secret_in_plain_text(db, settings, model, column, migration):
    def stored():
        with connection.cursor() as cursor:
            cursor.execute(f"SELECT {column}::text FROM {model._meta.db_table}")
            return cursor.fetchone()[0]

    model.objects.create(**{column: ARGUMENTS})
    assert SECRET not in stored()
    with connection.cursor() as cursor:
        cursor.execute(f"UPDATE {model._meta.db_table} SET {column} = %s", [json.dumps(ARGUMENTS)])
    import_module(f"nfvportal.portal.{migration}").secrets_seal(apps, None)
    assert SECRET not in stored()
    keys, settings.FIELD_KEYS = settings.FIELD_KEYS, [Fernet.generate_key()]
    model.objects.get().save()
    settings.FIELD_KEYS = keys
    assert getattr(model.objects.get(), column) == ARGUMENTS


def test_a_file_may_still_have_an_argument_in_plain_text(operator):
    apply({"automation_rules": [CALL]})
    assert Rule.objects.get().arguments == ARGUMENTS


def test_references_and_mptcp_tokens_are_shown(operator):
    for action, arguments in (
        ("chains.call", {"url": "a", "password": "{subject}"}),
        ("mptcp.block_connection", {"subflows": [], "tokens": [7]}),
    ):
        body = RULE | {"name": action[:5], "action": action, "arguments": arguments}
        assert operator.post(URL, body, JSON).json()["arguments"] == arguments


@pytest.mark.parametrize("depth", [20, 400, 900, 5000])
@pytest.mark.parametrize("path", [URL, "/api/v1/slices/slices/"])
def test_deep_arguments_are_rejected_and_the_export_works(operator, depth, path):
    body = CALL | {"arguments": ARGUMENTS | {"more": "DEEP"}}
    text = json.dumps(body).replace('"DEEP"', '{"a":' * depth + "1" + "}" * depth)
    answer = operator.post(path, text, JSON)
    assert answer.status_code == 400
    assert "nested at most" in answer.text or (depth, path) == (20, "/api/v1/slices/slices/")
    assert exported("automation_rules") == []


def test_deep_arguments_that_an_older_release_stored_break_no_list_or_export(operator):
    number = operator.post(URL, CALL, JSON).json()["id"]
    Rule.objects.update(arguments=ARGUMENTS | {"more": json.loads('{"a":' * 800 + "1" + "}" * 800)})
    viewer = session_client("viewer")
    for path in (URL, "/automation/", f"/automation/rules/{number}/"):
        assert viewer.get(path).status_code == 200
    answer = token_client("admin").get("/api/v1/config/export/")
    assert (answer.status_code, CALL["name"] in answer.text) == (200, True)
    path = f"{URL}{number}/"
    assert operator.delete(path, headers={"If-Match": operator.get(path)["ETag"]}).status_code == 204
