"""Runs queries and actions. Other apps, automation rules and REST all call these functions.

Each raises ``NotProvidedError``, ``PermissionDenied``, ``InvalidInputError`` or ``StateConflictError``, and has then
changed nothing.
"""

from collections.abc import Mapping
from pkgutil import resolve_name
from typing import Any

from django.db import transaction
from django.utils import timezone

from nfvportal.common.checks import text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.schema import checked_fields
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.interfaces.catalogue import action_named, check_permission, query_named
from nfvportal.portal.interfaces.contract import ActionResult, Caller, StateConflictError
from nfvportal.portal.interfaces.models import ActionRun
from nfvportal.portal.web.live.publish import publish


def query_run(name: str, arguments: Mapping[str, Any], caller: Caller) -> dict[str, Any]:
    """Return the output of a query."""
    query = query_named(name)
    check_permission(caller, name, query)
    return dict(resolve_name(query.function)(caller, **checked_fields(query.input, arguments)))


@transaction.atomic
def action_run(
    name: str, arguments: Mapping[str, Any], caller: Caller, *, idempotency_key: str = ""
) -> ActionRun:
    """Run an action and record it. Inside a transaction, several actions commit or roll back together.

    Args:
        idempotency_key: a repeated call by the same user with the same key returns the first run and changes nothing.
    """
    action = action_named(name)
    check_permission(caller, name, action)
    values = checked_fields(action.input, arguments)
    fields = {"action": name, "input": values, "via": caller.via[:100]}
    if text_of("idempotency_key", idempotency_key, 200):
        # The unique index makes a concurrent call with the same key wait for this one.
        run, is_new = ActionRun.objects.get_or_create(
            actor=caller.name, idempotency_key=idempotency_key, defaults=fields
        )
        if not is_new:
            if (run.action, run.input) != (name, values):
                raise StateConflictError("this idempotency key was already used for a different request")
            return run
    else:
        run = ActionRun(actor=caller.name, **fields)
    with journal(caller.user, via=caller.via or "action", title=action.title):
        result: ActionResult = resolve_name(action.function)(caller, **values)
    run.subject, run.output = result.subject[:200], dict(result.output)
    run.undo_input = dict(result.undo) if action.undo and result.undo is not None else None
    run.save(force_update=run.pk is not None)  # if it exists, this transaction inserted it
    _audit("interfaces.action_run", run, caller)
    announce_change()
    return run


@transaction.atomic
def action_undo(run_id: int, caller: Caller) -> ActionRun:
    """Undo an action, which requires the action's own permission. Undoing it again changes nothing."""
    run = ActionRun.objects.select_for_update().filter(pk=run_id).first()
    if run is None:
        raise InvalidInputError("run", f"there is no action run {run_id}")
    action = action_named(run.action)
    check_permission(caller, run.action, action)
    if run.undone_at is not None:
        return run
    if not action.undo:
        raise StateConflictError(f"{run.action} cannot be undone")
    if run.undo_input is None:
        raise StateConflictError("this run changed nothing, so there is nothing to undo")
    with journal(caller.user, via=caller.via or "action", title=f"Undo: {action.title}"):
        resolve_name(action.undo)(caller, **run.undo_input)
    run.undone_at, run.undone_by = timezone.now(), caller.name
    run.save(update_fields=["undone_at", "undone_by"])
    _audit("interfaces.action_undo", run, caller)
    announce_change()
    return run


def announce_change() -> None:
    """Refresh the open automation pages after the commit."""
    transaction.on_commit(lambda: publish("automation", "changed", {}), robust=True)


def _audit(verb: str, run: ActionRun, caller: Caller) -> None:
    audit_record(
        actor=caller.user,
        action=verb,
        subject=run.subject,
        before=None,
        after={"run": run.pk, "action": run.action, "input": run.input, "via": caller.via},
        request=caller.request,
    )
