"""Finds declarations by name, and decides who may call them."""

from collections.abc import Mapping
from difflib import get_close_matches
from typing import TypeVar

from django.core.exceptions import PermissionDenied

from nfvportal.plugins import Action, EventType, Query
from nfvportal.plugins.discovery import installed_names
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import has_role
from nfvportal.portal.interfaces.contract import Caller, NotProvidedError

T = TypeVar("T")


def event_named(name: str) -> EventType:
    """Return an event type, or raise ``NotProvidedError``."""
    return _named("event", registry().events, name)


def query_named(name: str) -> Query:
    """Return a query, or raise ``NotProvidedError``."""
    return _named("query", registry().queries, name)


def action_named(name: str) -> Action:
    """Return an action, or raise ``NotProvidedError``."""
    return _named("action", registry().actions, name)


def is_provided(name: str) -> bool:
    """Whether an enabled app provides the event, query or action."""
    return name in registry().queries or name in registry().actions or name in registry().events


def denial(caller: Caller, declared: Query | Action) -> str:
    """Return why the caller may not use a query or action; empty if it may."""
    if caller.is_read_only and isinstance(declared, Action):
        return "requires a token with write access"
    if caller.user is None or has_role(caller.user, declared.minimum, by_site=declared.by_site):
        return ""
    if has_role(caller.user, declared.minimum, by_site=True):
        return "is not available to site-restricted users"
    return f"requires the role {declared.minimum.value}"


def check_permission(caller: Caller, name: str, declared: Query | Action) -> None:
    """Raise ``PermissionDenied`` unless the caller may use a query or action."""
    if reason := denial(caller, declared):
        raise PermissionDenied(f"{name} {reason}")


def _named(kind: str, table: Mapping[str, T], name: str) -> T:
    if name in table:
        return table[name]
    name = name[:100]
    app = name.partition(".")[0]
    if app not in registry().apps and app in installed_names():
        raise NotProvidedError(
            f"the {kind} {name!r} needs the app {app}, which is disabled; add it to NFV_APPS"
        )
    hint = "".join(f"; did you mean {similar}?" for similar in get_close_matches(name, table, n=1))
    raise NotProvidedError(f"there is no {kind} {name!r}{hint}")
