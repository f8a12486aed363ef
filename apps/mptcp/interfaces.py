"""The queries and actions that ``declarations.py`` describes."""

from socket import IPPROTO_TCP
from typing import Any

from apps.mptcp.mapping import flow_data, flow_key, subflow_ends
from apps.mptcp.models import Verdict
from apps.mptcp.selectors import connection_list, subflows_find
from apps.mptcp.services.network_blocks import network_block
from apps.mptcp.services.verdicts import VerdictRefusedError, verdict_undo
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import ActionResult, Caller, StateConflictError


def connection(caller: Caller, *, proto: int, **ends: Any) -> dict[str, Any]:
    """Return the newest connection that sensors associated with a flow."""
    key = flow_key(**ends)
    subflow = subflows_find([key]).get(key) if proto == IPPROTO_TCP else None
    row = connection_list().filter(pk=subflow.connection_id).first() if subflow else None
    if row is None:
        return {"connection": None}
    return {
        "connection": {
            "id": row.pk,
            "site": str(row.domain),
            "state": row.state,
            "subflows": [flow_data(subflow_ends(each)) for each in row.subflows.defer("points")],
            "tokens": row.tokens,
            "confidence": row.confidence,
            "is_blocked": getattr(row, "is_blocked", False),
        }
    }


def block_connection(
    caller: Caller,
    *,
    subflows: list[dict[str, Any]],
    tokens: list[int] | None,
    duration_s: float,
    reason: str,
) -> ActionResult:
    """Block a connection at all sites. Only the call that created the rule can be undone."""
    for at, flow in enumerate(subflows):
        if flow["proto"] != IPPROTO_TCP:
            raise InvalidInputError(f"subflows[{at}].proto", "must be 6: only TCP and MPTCP can be blocked")
    try:
        rule, is_new = network_block(
            flows=[(flow["src"], flow["src_port"], flow["dst"], flow["dst_port"]) for flow in subflows],
            tokens=tokens or [],
            duration_s=duration_s,
            reason=reason,
            actor=caller.name or caller.via or "portal",
            reporter_id=caller.reporter_id,
        )
    except VerdictRefusedError as error:
        raise StateConflictError(str(error)) from error
    output = {
        "block_rule": rule.pk,
        "connection": rule.connection_id,
        "is_new": is_new,
        "enforcers": rule.gateways,
        "subflows": [flow_data(flow) for flow in rule.flows],
        "tokens": rule.tokens,
        "expires_at_s": rule.expires_at.timestamp(),
    }
    return ActionResult(rule.subject, output, {"rule_id": rule.pk} if is_new else None)


def unblock_connection(caller: Caller, *, rule_id: int) -> None:
    """End the rule that ``block_connection`` created."""
    if rule := Verdict.objects.filter(pk=rule_id).first():
        verdict_undo(row=rule, actor=caller.name or caller.via or "portal", reason="")
