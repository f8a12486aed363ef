"""Declarations, calls and the event cursor."""

import inspect
from pkgutil import resolve_name

import pytest
from django.contrib.auth.models import User
from django.db import transaction
from jsonschema import Draft202012Validator

from apps.chains.services.holds import hold_reasons
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.plugins.schema import json_schema
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.events.cursor import events_after
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.models import ActionRun
from nfvportal.portal.inventory.models import Site
from tests.support.automation import publish
from tests.support.interfaces import act
from tests.support.people import token_client

pytestmark = pytest.mark.django_db
URL = "/api/v1/interfaces/"
FLOW = {"src": "192.0.2.1", "src_port": 1, "dst": "2001:db8::1", "dst_port": 2}


def test_declarations_fit_their_functions():
    for name, declared in (registry().queries | registry().actions).items():
        inspect.signature(resolve_name(declared.function)).bind("caller", **declared.input)
        Draft202012Validator.check_schema(json_schema(declared.input, is_input=True))
        Draft202012Validator.check_schema(json_schema(declared.output))
        assert set(getattr(declared, "causes", ())) <= registry().events.keys(), name


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ([], "must be an object"),
        ({}, "flows: is required"),
        ({"flow": []}, "flow: is not a known field"),
        ({"flows": [FLOW | {"src": 7}]}, "flows[0].src: must be an IPv4 or IPv6 address"),
        ({"flows": [FLOW | {"dst": "fe80::1%a b"}]}, "flows[0].dst: must be an IPv4"),
        ({"flows": [FLOW | {"src_port": True}]}, "flows[0].src_port: must be a whole number"),
    ],
)
def test_invalid_input_names_the_field(body, message):
    response = token_client("viewer").post(f"{URL}queries/wan.flow_links/", body, "application/json")
    assert response.status_code == 400
    assert response.json()["detail"].startswith(message)


def test_actions_in_one_transaction_roll_back_together():
    @transaction.atomic
    def both():
        act("chains.hold_changes", reason="a")
        act("chains.apply", chain="missing")

    with pytest.raises(InvalidInputError):
        both()
    assert (hold_reasons(), ActionRun.objects.count()) == ([], 0)


def test_site_restricted_user_sees_no_runs_or_events_of_others():
    client = token_client("operator", can_write=True)
    SiteLimit.objects.create(user=User.objects.get(), site=Site.objects.create(name="s"))
    run = act("chains.hold_changes", reason="a")
    publish()
    assert client.get(f"{URL}runs/").json()["results"] == []
    assert client.post(f"{URL}runs/{run.pk}/undo/").status_code == 404
    assert client.get(f"{URL}events/?cursor=0").json()["events"] == []
    actions = client.get(URL).json()["actions"]
    assert (actions["wan.drain_link"]["is_allowed"], actions["chains.apply"]["is_allowed"]) == (True, False)


def test_cursor_returns_events_that_commit_late_exactly_once():
    publish("before")
    cursor, seen = events_after("", Event.objects.all(), 2).cursor, ""
    events = {subject: publish(subject) for subject in "abcdefg"}
    Event.objects.filter(subject__in=events).delete()
    for committed in ("aeg", "c", "", "bdf"):
        Event.objects.bulk_create(events[subject] for subject in committed)
        has_more = True
        while has_more:
            page = events_after(cursor, Event.objects.exclude(subject="d"), 2)
            cursor, has_more = page.cursor, page.has_more
            seen += "".join(event.subject for event in page.events)
    assert (seen, cursor) == ("aegcbf", str(events["g"].pk))
