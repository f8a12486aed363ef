"""Creates, changes and deletes rules."""

from collections.abc import Mapping
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import IntegrityError, transaction

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.discovery import AppError
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.automation.models import Rule
from nfvportal.portal.automation.secrets import arguments_with_secrets, shown_arguments
from nfvportal.portal.automation.validation import check_placeholders, rule_validate
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.interfaces.catalogue import check_permission, is_provided
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.services import announce_change
from nfvportal.portal.inventory.seeds import seed_once
from nfvportal.portal.inventory.services import with_fields

EDITABLE: Final = (
    "name", "description", "is_enabled", "event", "conditions", "group_by", "min_events", "within_s", "action",
    "arguments", "cooldown_s", "max_runs_per_hour", "undo_after_s", "undo_event",
)  # fmt: skip


@recorded("rule")
def rule_save(rule: Rule, fields: Mapping[str, Any], actor: AnyUser) -> Rule:
    """Create or change a rule, which from now on runs with the actor's permissions. Even a broken one can be disabled.

    Raises:
        InvalidInputError: it does not fit its event or action.
        PermissionDenied: the actor may not run its previous or its new action.
    """
    before = _definition(rule) if rule.pk else None
    _check_actor(rule, actor)
    if before is not None:
        given = fields.get("arguments", shown_arguments(rule.arguments))
        fields = {
            **fields,
            "arguments": arguments_with_secrets(fields.get("action", rule.action), given, rule),
        }
    with_fields(rule, fields)
    if before is None or _definition(rule) != {**before, "is_enabled": False}:
        rule_validate(rule)
        check_placeholders(rule)
        _check_actor(rule, actor)
        rule.owner = actor if isinstance(actor, User) else None
        rule.runs_as_portal = isinstance(actor, SystemActor)
    try:
        rule.save(force_update=before is not None)
    except IntegrityError as error:
        raise InvalidInputError("name", "a rule with this name already exists") from error
    _publish(rule)
    return rule


@recorded("rule")
def rule_delete(rule: Rule, actor: AnyUser) -> None:
    """Delete a rule. Its history stays, and undos that it scheduled still happen."""
    _check_actor(rule, actor)
    _publish(rule)
    rule.delete()


@transaction.atomic
def rules_seed() -> None:
    """Create each rule that an app ships once, disabled, as soon as the apps that it needs are enabled."""
    for name, fields in registry().rules.items():
        try:
            rule = Rule(**{**fields, "name": name, "is_enabled": False})
            if not is_available(rule):
                continue
            rule_validate(rule)
        except (InvalidInputError, TypeError) as error:
            raise AppError(f"The rule {name!r} in an app's manifest is not valid: {error}") from error
        if seed_once(f"automation.rule:{name}") and not Rule.objects.filter(name=name).exists():
            rule.save(force_insert=True)


def is_available(rule: Rule) -> bool:
    """Whether all apps that a rule needs are enabled."""
    return all(is_provided(name) for name in (rule.event, rule.action, rule.undo_event) if name)


def _check_actor(rule: Rule, actor: AnyUser) -> None:
    if isinstance(actor, User) and (action := registry().actions.get(rule.action)):
        check_permission(Caller(actor), rule.action, action)


def _definition(rule: Rule) -> dict[str, Any]:
    return {name: getattr(rule, name) for name in EDITABLE}


def _publish(rule: Rule) -> None:
    alarms_clear_where(about=f"automation_rule:{rule.pk}")
    announce_change()
