"""The events, queries and actions of ``slices``; ``interfaces.py`` implements them."""

from nfvportal.plugins import PORTAL, Action, EventType, Field, Query

_SLICE = {"slice": Field("string", "Name of the slice.")}
_DATA = {**_SLICE, "reason": Field("string", "The cause or the chosen path; may be empty.")}
_REQUEST = {"request": Field("object", "The fields of a slice, as in REST.")}
_PLAN = {
    "plan": Field("object", "Links, chain, predictions and the effect of link failures.", is_optional=True)
}
_STATE = {"state": Field("string", "One of pending, scheduled, deploying, active, failed and expired.")}
_ROW = {
    "name": _SLICE["slice"],
    **_STATE,
    "problem": Field("string", "Why the last step failed."),
    **_REQUEST,
    **_PLAN,
}

EVENTS = {
    "slices.admitted": EventType(
        "Slice admitted", "Slice {subject} was admitted on {reason}.", data=_DATA, owner=PORTAL
    ),
    "slices.active": EventType(
        "Slice active", "All devices enforce slice {subject}.", data=_DATA, owner=PORTAL
    ),
    "slices.suspended": EventType(
        "Slice window closed", "The window of slice {subject} closed.", data=_DATA, owner=PORTAL
    ),
    "slices.failed": EventType(
        "Slice failed", "Slice {subject} could not be built: {reason}", "warning", data=_DATA, owner=PORTAL
    ),
    "slices.rolled_back": EventType(
        "Slice change rolled back",
        "A change of slice {subject} was rolled back: {reason}",
        "warning",
        data=_DATA,
        owner=PORTAL,
    ),
    "slices.replanned": EventType(
        "Slice re-planned", "Slice {subject} was re-planned: {reason}", data=_DATA, owner=PORTAL
    ),
    "slices.deleted": EventType("Slice deleted", "Slice {subject} was deleted.", data=_DATA, owner=PORTAL),
}
QUERIES = {
    "slices.plan": Query(
        "apps.slices.interfaces:plan",
        "Dry run of a slice",
        "Decides on a request without booking anything.",
        input=_REQUEST,
        output={
            "is_admitted": Field("boolean", "Whether the request fits."),
            **_REQUEST,
            **_PLAN,
            "rejection": Field("object", "Has resource, reason, changes and nearest.", is_optional=True),
        },
    ),
    "slices.list": Query(
        "apps.slices.interfaces:slices",
        "Slices",
        "Returns the request, plan and state of slices.",
        input={"names": Field("string", "Only these slices.", is_list=True, is_optional=True)},
        output={"slices": Field("object", "Sorted by name.", is_list=True, fields=_ROW)},
    ),
}
ACTIONS = {
    "slices.request": Action(
        "apps.slices.interfaces:save",
        "Request a slice",
        "Creates a slice, or changes the given fields of the one with this name.",
        input=_REQUEST,
        output=_STATE | _PLAN,
        undo="apps.slices.interfaces:restore",
        causes=list(EVENTS),
    ),
    "slices.delete": Action(
        "apps.slices.interfaces:delete",
        "Delete a slice",
        "Releases its bandwidth and its chain. An unknown name changes nothing.",
        input=_SLICE,
        undo="apps.slices.interfaces:restore",
        causes=list(EVENTS),
    ),
    "slices.replan": Action(
        "apps.slices.interfaces:replan",
        "Re-plan a slice",
        "Moves a slice if its path no longer fits, and retries one that failed.",
        input={
            **_SLICE,
            "avoid": Field("string", "Links and attachment points to leave.", is_list=True, default=[]),
        },
        output={"is_changed": Field("boolean", "Whether it was moved or rebuilt.")},
        causes=list(EVENTS),
    ),
}
