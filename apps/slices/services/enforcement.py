"""Hands a plan to the other apps, and reads how far their devices have applied it."""

from typing import Final, NamedTuple

from django.db import transaction

from apps.slices.formats.request import Json
from apps.slices.models import Slice
from apps.slices.services.network import CALLER, chain_demand, query
from nfvportal.portal.interfaces.contract import NotProvidedError, StateConflictError
from nfvportal.portal.interfaces.services import action_run

OWNER: Final = "slices"
MIN_QUEUE_MS, MAX_QUEUE_MS = 5, 20
# Of the latency objective, for each queue.
QUEUE_SHARE: Final = 1 / 6
_NOTHING: Final[Json] = {"legs": [], "chain": None}


class Progress(NamedTuple):
    """Messages on the parts of a plan that failed, and on those that are not confirmed yet."""

    failed: list[str]
    awaited: list[str]


@transaction.atomic
def plan_enforce(row: Slice, built: Json | None, wanted: Json | None) -> None:
    """Replace the built plan with the wanted one, wholly or not at all.

    Raises:
        StateConflictError, InvalidInputError: another app is disabled, or rejects its part.
    """
    built, wanted = built or _NOTHING, wanted or _NOTHING
    calls = [("wan.release", {"name": leg["reservation"]}) for leg in built["legs"][len(wanted["legs"]) :]]
    calls += [("wan.reserve", _reservation(row, leg)) for leg in wanted["legs"]]
    if chain := wanted["chain"]:
        place = {"owner": OWNER, "attachment": chain["attachment"], "title": f"Slice {row.name}"}
        calls.append(("chains.ensure", chain_demand(row.request) | place))
    elif chain := built["chain"]:
        calls.append(("chains.release", {"chain": chain["chain"], "owner": OWNER}))
    try:
        for name, arguments in calls:
            action_run(name, arguments, CALLER)
    except NotProvidedError as error:
        raise StateConflictError(str(error)) from error


def plan_progress(plan: Json) -> Progress:
    """Return what keeps a built plan from being in force."""
    progress, names = Progress([], []), [leg["reservation"] for leg in plan["legs"]]
    found = {each["name"]: each for each in query("wan.reservations", names=names)["reservations"]}
    for name in names:
        if name not in found or found[name]["status"] == "removing":
            progress.failed.append(f"reservation {name} was removed")
        elif (status := found[name]["status"]) != "applied":
            (progress.failed if status == "failed" else progress.awaited).append(found[name]["problem"])
    if plan["chain"]:
        (chain,) = query("chains.status", chains=[plan["chain"]["chain"]])["chains"]
        if chain["state"] == "deploying":
            progress.awaited.append(f"waiting for chain {chain['chain']}")
        elif chain["state"] != "live":
            progress.failed.append(f"chain {chain['chain']}: {chain['error'] or chain['state']}")
    return progress


def _reservation(row: Slice, leg: Json) -> Json:
    forward, reverse = ("up", "down") if leg["is_upstream"] else ("down", "up")
    queue_ms = row.latency_ms * QUEUE_SHARE if row.latency_ms else MAX_QUEUE_MS
    return {
        "name": leg["reservation"],
        **{name: leg[name] for name in ("pair", "links", "matches", "up_bps", "down_bps")},
        # A chain has CPU only for the rate that it was sized for.
        f"max_{forward}_bps": row.max_bps or (row.guaranteed_bps if row.functions else None),
        f"max_{reverse}_bps": row.max_bps,
        "priority": row.priority,
        "requires_encryption": row.requires_encryption,
        "queue_ms": round(min(MAX_QUEUE_MS, max(MIN_QUEUE_MS, queue_ms))),
        "owner_url": row.get_absolute_url(),
    }
