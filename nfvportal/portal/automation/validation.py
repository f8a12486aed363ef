"""Checks a rule against the declarations of its event and action, and against its owner's permissions."""

from collections.abc import Callable
from typing import TypeVar

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import Action
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.automation.arguments import checked_arguments, unknown_placeholders
from nfvportal.portal.automation.conditions import checked_condition
from nfvportal.portal.automation.decisions import event_fields
from nfvportal.portal.automation.event_paths import checked_field, field_at
from nfvportal.portal.automation.models import Rule
from nfvportal.portal.automation.secrets import shown_arguments
from nfvportal.portal.interfaces.catalogue import action_named, denial, event_named
from nfvportal.portal.interfaces.contract import Caller, NotProvidedError

T = TypeVar("T")


def rule_validate(rule: Rule) -> None:
    """Bring conditions and arguments into their stored form. Raises ``InvalidInputError`` with the wrong field."""
    fields = event_fields(_declared("event", event_named, rule.event))
    action = _declared("action", action_named, rule.action)
    rule.conditions = [
        checked_condition(condition, fields, f"conditions[{index}]")
        for index, condition in enumerate(rule.conditions)
    ]
    for index, condition in enumerate(rule.conditions):
        if rule.is_enabled and condition["value"] == []:
            raise InvalidInputError(
                f"conditions[{index}].value",
                f"choose at least one {condition['field']} before you enable the rule",
            )
    for index, name in enumerate(rule.group_by):
        checked_field(fields, name, f"group_by[{index}]")
    rule.arguments = checked_arguments(rule.arguments, action.input, fields)
    _check_undo(rule, action)


def check_placeholders(rule: Rule) -> None:
    """Raise ``InvalidInputError`` for an unknown placeholder. Only new input must pass; stored rules still run."""
    fields = event_fields(event_named(rule.event))
    for error in unknown_placeholders(shown_arguments(rule.arguments), fields):
        raise error


def rule_warning(rule: Rule) -> str:
    """Return which placeholder a stored rule passes on as literal text; empty if none."""
    try:
        check_placeholders(rule)
    except InvalidInputError as error:
        return f"A placeholder is passed on as literal text. {error}"
    except NotProvidedError:
        pass  # ``rule_problem`` reports a disabled app
    return ""


def _check_undo(rule: Rule, action: Action) -> None:
    for field in ("undo_after_s", "undo_event"):
        if getattr(rule, field) and not action.undo:
            raise InvalidInputError(field, f"{rule.action} cannot be undone")
    if not rule.undo_event:
        return
    if rule.undo_event == rule.event:
        raise InvalidInputError("undo_event", "must differ from the event that triggers the rule")
    fields = event_fields(_declared("undo_event", event_named, rule.undo_event))
    if missing := [name for name in rule.group_by if field_at(fields, name) is None]:
        raise InvalidInputError("undo_event", f"has no field {missing[0]}, by which the rule groups events")


def _declared(field: str, find: Callable[[str], T], name: str) -> T:
    try:
        return find(name)
    except NotProvidedError as error:
        raise InvalidInputError(field, str(error)) from error


def rule_problem(rule: Rule) -> str:
    """Return why a stored rule cannot run now; empty if it can. Apps and permissions change after a rule is saved."""
    try:
        rule_validate(rule)
    except InvalidInputError as error:
        return str(error)
    if rule.runs_as_portal or not rule.is_enabled:
        return ""
    if rule.owner is None:
        return "Its owner was deleted. Save the rule to take it over."
    if not has_role(rule.owner, Role.OPERATOR) or denial(Caller(rule.owner), action_named(rule.action)):
        return f"Its owner {rule.owner} no longer has permission. Save the rule to take it over."
    return ""
