"""Reads of rules, and the declarations in the form that the editor needs."""

from collections.abc import Callable
from functools import cache
from itertools import islice
from pkgutil import resolve_name
from typing import Any, Final

from django.db import connection

from nfvportal.plugins.registry import registry
from nfvportal.plugins.schema import Fields
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.automation.conditions import operators_for
from nfvportal.portal.automation.decisions import event_fields
from nfvportal.portal.interfaces.catalogue import denial
from nfvportal.portal.interfaces.contract import Caller

MAX_SUGGESTIONS: Final = 1000
# Plain SQL, because it runs for every event and the ORM takes longer to build it than PostgreSQL to run it.
_IS_AWAITED: Final = """
    SELECT EXISTS (SELECT FROM automation_rule WHERE is_enabled AND %(type)s IN (event, undo_event))
        OR EXISTS (SELECT FROM automation_match WHERE undo_event = %(type)s)
"""


def is_awaited(event_type: str) -> bool:
    """Whether an enabled rule or a scheduled undo waits for events of a type."""
    with connection.cursor() as cursor:
        cursor.execute(_IS_AWAITED, {"type": event_type})
        return bool(cursor.fetchone() == (True,))


def automation_snapshot(user: AnyUser, topic: str) -> dict[str, Any]:
    """The live topic only signals that pages should be fetched again."""
    return {}


def editor_catalogue(caller: Caller) -> dict[str, Any]:
    """Return the events and actions with their fields, the operators of each, and values to suggest."""

    @cache
    def suggest(function: str) -> list[str]:
        return list(islice(resolve_name(function)(), MAX_SUGGESTIONS)) if function else []

    # A user who can only dry-run a rule may name any action.
    can_save = caller.user is not None and has_role(caller.user, Role.OPERATOR)
    events, actions = {}, {}
    for app in registry().manifests:
        for name, event in app.events.items():
            events[name] = {
                "app": app.title,
                "title": event.title,
                "fields": _fields(event_fields(event), suggest),
            }
        for name, action in app.actions.items():
            actions[name] = {
                "app": app.title,
                "title": action.title,
                "description": action.description,
                "fields": _fields(action.input, suggest),
                "can_undo": bool(action.undo),
                "is_denied": can_save and bool(denial(caller, action)),
            }
    return {"events": events, "actions": actions}


def _fields(fields: Fields, suggest: Callable[[str], list[str]]) -> dict[str, Any]:
    return {
        name: {
            "type": field.type,
            "description": field.description,
            "default": field.default,
            "is_required": field.is_required,
            "is_list": field.is_list,
            "choices": list(field.choices),
            "keys": list(field.fields),
            "suggestions": suggest(field.suggestions),
            "operators": operators_for(field),
        }
        for name, field in fields.items()
    }
