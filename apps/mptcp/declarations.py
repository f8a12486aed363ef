"""The events, queries and actions that ``mptcp`` offers to other apps; ``interfaces.py`` implements them."""

from typing import Final

from nfvportal.plugins import FLOW, PORTAL, Action, EventType, Field, Query

_SITE: Final = Field("string", "Site whose sensors observe the connection.")
_TOKENS: Final = Field("integer", "MPTCP tokens of the connection, if known.", is_list=True)
_SUBFLOWS: Final = Field("object", "All known subflows.", fields=FLOW, is_list=True)
_RULE: Final = {
    "block_rule": Field("integer", "ID of the block rule."),
    "connection": Field("integer", "ID of the connection; null if no sensor observed it.", is_optional=True),
}
_RULE_EVENT: Final = {
    **_RULE,
    "reason": Field("string", "Why the rule was created or ended."),
    "by": Field("string", "User, app or automation rule; empty if the rule expired."),
}

EVENTS: Final = {
    "mptcp.verdict_create": EventType(
        "Connection blocked", "{by} blocked {subject}: {reason}.", data=_RULE_EVENT, owner=PORTAL
    ),
    "mptcp.verdict_undo": EventType(
        "Connection unblocked", "The block rule on {subject} ended: {reason}.", data=_RULE_EVENT, owner=PORTAL
    ),
    "mptcp.subflow_joined": EventType(
        "Subflow joined",
        "A subflow joined {subject} at {site}, which now has {subflow_count} subflows.",
        data={
            "connection": Field("integer", "ID of the connection."),
            "site": _SITE,
            "subflow_count": Field("integer", "Number of subflows, including the new ones."),
            "subflows": Field("object", "The newest 16 subflows.", fields=FLOW, is_list=True),
            "tokens": _TOKENS,
            "is_blockable": Field("boolean", "Whether the evidence for every subflow is strong."),
            "is_limit_reached": Field("boolean", "Whether the rate limit suppresses the next events."),
        },
        owner=PORTAL,
    ),
}

QUERIES: Final = {
    "mptcp.connection": Query(
        "apps.mptcp.interfaces:connection",
        "Look up a connection",
        "Returns the MPTCP connection to which a flow belongs. Either direction matches.",
        input=FLOW,
        output={
            "connection": Field(
                "object",
                "Null if no sensor observed the flow.",
                is_optional=True,
                fields={
                    "id": Field("integer", "ID of the connection."),
                    "site": _SITE,
                    "state": Field("string", "State of the connection.", choices=["active", "idle", "ended"]),
                    "subflows": _SUBFLOWS,
                    "tokens": _TOKENS,
                    "confidence": Field("number", "Probability that no subflow is a false match."),
                    "is_blocked": Field("boolean", "Whether a block rule is in force."),
                },
            )
        },
    )
}

ACTIONS: Final = {
    "mptcp.block_connection": Action(
        "apps.mptcp.interfaces:block_connection",
        "Block a connection",
        "Drops the current and future subflows of an MPTCP or TCP connection on every enforcer. "
        "Blocking it again extends the same block rule.",
        input={
            "subflows": Field(
                "object", "At least one subflow of the connection.", fields=FLOW, is_list=True, max_items=256
            ),
            "tokens": Field(
                "integer",
                "MPTCP tokens, by which enforcers recognise new subflows.",
                is_list=True,
                is_optional=True,
                minimum=0,
                maximum=2**32 - 1,
                max_items=64,
            ),
            "duration_s": Field(
                "number", "How long to block, in seconds.", default=3600, minimum=10, maximum=30 * 86_400
            ),
            "reason": Field("string", "Shown with the block rule.", default="No reason given"),
        },
        output={
            **_RULE,
            "is_new": Field("boolean", "False if the connection was already blocked."),
            "enforcers": Field("string", "Devices that enforce the rule.", is_list=True),
            "subflows": _SUBFLOWS,
            "tokens": _TOKENS,
            "expires_at_s": Field("number", "End of the rule, in epoch seconds."),
        },
        undo="apps.mptcp.interfaces:unblock_connection",
        causes=["mptcp.verdict_create", "mptcp.verdict_undo"],
    )
}
