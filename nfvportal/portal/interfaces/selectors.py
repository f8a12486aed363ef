"""Describes the declared interfaces, and lists the actions that ran."""

from typing import Any

from django.db.models import QuerySet

from nfvportal.plugins import Action, Query
from nfvportal.plugins.registry import registry
from nfvportal.plugins.schema import json_schema
from nfvportal.portal.accounts.access import AnyUser, sites_of
from nfvportal.portal.interfaces.catalogue import denial
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.models import ActionRun


def interfaces_data(caller: Caller) -> dict[str, Any]:
    """Return the events, queries and actions of the enabled apps by name, with their JSON Schemas."""
    return {
        "events": {
            name: {"title": event.title, "schema": json_schema(event.data)}
            for name, event in registry().events.items()
        },
        "queries": {name: _described(query, caller) for name, query in registry().queries.items()},
        "actions": {
            name: {**_described(action, caller), "can_undo": bool(action.undo)}
            for name, action in registry().actions.items()
        },
    }


def _described(declared: Query | Action, caller: Caller) -> dict[str, Any]:
    return {
        "title": declared.title,
        "description": declared.description,
        "input": json_schema(declared.input, is_input=True),
        "output": json_schema(declared.output),
        "role": declared.minimum.value,
        "is_allowed": not denial(caller, declared),
    }


def action_run_list(user: AnyUser) -> QuerySet[ActionRun]:
    """Return the runs that a user may see, newest first. Site-restricted users see only their own."""
    runs = ActionRun.objects.all()
    return runs if sites_of(user) is None else runs.filter(actor=user.get_username())
