"""The queries and actions that ``declarations.py`` describes."""

from apps.slices.formats.request import Json
from apps.slices.models import Slice
from apps.slices.services.admission import slice_named, slice_preview
from apps.slices.services.lifecycle import slice_delete, slice_replan, slice_save, slices_lock
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import ActionResult, Caller, StateConflictError


def plan(caller: Caller, *, request: Json) -> Json:
    """Return the decision on a request."""
    return slice_preview(request)


def slices(caller: Caller, *, names: list[str] | None) -> Json:
    """Return some or all slices."""
    rows = Slice.objects.select_related("source", "destination")
    return {
        "slices": [
            {name: getattr(row, name) for name in ("name", "state", "problem", "request", "plan")}
            for row in (rows if names is None else rows.filter(name__in=names))
        ]
    }


def save(caller: Caller, *, request: Json) -> ActionResult:
    """Create or change a slice."""
    row, before = _locked(request.get("name"))
    row = slice_save(row, request, caller.user)
    undo = {"name": row.name, "before": before, "after": row.request} if before != row.request else None
    return ActionResult(row.name, {"state": str(row.state), "plan": row.plan}, undo)


def delete(caller: Caller, *, slice: str) -> ActionResult:
    """Delete a slice, if it exists."""
    row, before = _locked(slice)
    if row:
        slice_delete(row, caller.user)
    return ActionResult(slice, undo={"name": slice, "before": before, "after": None} if row else None)


def restore(caller: Caller, *, name: str, before: Json | None, after: Json | None) -> None:
    """Undo ``save`` or ``delete``. The former request must pass admission again."""
    row, current = _locked(name)
    if current not in (before, after):
        raise StateConflictError(f"slice {name} has changed since")
    if before:
        slice_save(row, before, caller.user)
    elif row:
        slice_delete(row, caller.user)


def replan(caller: Caller, *, slice: str, avoid: list[str]) -> ActionResult:
    """Repeat the admission of a slice."""
    if (row := slice_named(slice)) is None:
        raise InvalidInputError("slice", f"there is no slice {slice!r}")
    reason = f"requested by {caller.name or caller.via or 'the portal'}"
    return ActionResult(
        slice, {"is_changed": slice_replan(row, reason=reason, avoid=avoid, actor=caller.user)}
    )


def _locked(name: object) -> tuple[Slice | None, Json | None]:
    slices_lock()
    row = slice_named(name)
    return row, row.request if row else None
