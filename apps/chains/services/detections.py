"""What follows when an NF detects or blocks something: an alarm, and a block in the rest of the network."""

import contextlib
import hashlib
from dataclasses import replace
from typing import Any, Final

from apps.chains.engine.nfs.alerts import flow_text
from apps.chains.events import AlertData
from apps.chains.models import Chain
from apps.chains.selectors.alerts import alert_data
from apps.chains.services.alarms import key_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.interfaces.contract import Caller, NotProvidedError, StateConflictError
from nfvportal.portal.interfaces.services import action_run, query_run

SIGNATURE_MATCHED: Final = "chains.signature_matched"
SUBFLOWS_NAMED: Final = 4
_CALLER: Final = Caller.system("chains")


def alert_alarm(event: Event, *, may_wait: bool) -> bool:
    """Raise the alarm of a rule, for an alert that has high severity or concerns a Multipath TCP connection.

    Returns:
        False, with nothing done, if ``may_wait`` and a gateway has yet to report the link of a subflow.
    """
    alert = alert_data(event)
    chain = Chain.objects.filter(name=alert["chain"]).first()
    if chain is None or not (alert["severity"] == "high" or event.data.get("tokens")):
        return True
    subflows = _with_links(alert["subflows"])
    if may_wait and any(one.get("pair") and not one["link"] for one in subflows):
        return False
    rule = hashlib.sha256(f"{alert['rule_id']} {alert['signature']}".encode()).hexdigest()[:16]
    alarm_report(
        kind=SIGNATURE_MATCHED,
        key=f"{key_of(chain)}/{rule}",
        subject=chain.name,
        words=_message(alert, subflows),
        data={**alert, "subflows": subflows},
        at=event.created_at,
    )
    return True


def block_spread(event: Event) -> None:
    """Block on every enforcer a connection that an NF has blocked on its own device."""
    reason = f"Dropped by {event.data.get('instance')} on {event.device_name}"[:200]
    arguments = {"subflows": event.data.get("subflows"), "tokens": event.data.get("tokens"), "reason": reason}
    if not event.data.get("chain"):  # ``owners.NF`` has checked a chain that is named
        return
    caller = replace(_CALLER, reporter_id=event.device_id)
    try:
        action_run("mptcp.block_connection", arguments, caller, idempotency_key=f"chains.block:{event.pk}")
    except (NotProvidedError, StateConflictError, InvalidInputError) as error:
        data = {"reason": str(error).rstrip(".")}
        event_publish(
            type="chains.block_not_spread",
            severity="info",
            at_s=event.at.timestamp(),
            subject=event.subject,
            data=data,
        )


def _with_links(subflows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    with contextlib.suppress(NotProvidedError):
        return list(query_run("wan.flow_links", {"flows": subflows}, _CALLER)["flows"])
    return subflows


def _message(alert: AlertData, subflows: list[dict[str, Any]]) -> str:
    rule = f"{alert['rule_id']} “{alert['signature']}”".strip()
    named = [flow_text(one) + (f" over {one['link']}" if one.get("link") else "") for one in subflows]
    if len(named) > SUBFLOWS_NAMED:
        named[SUBFLOWS_NAMED:] = [f"{len(named) - SUBFLOWS_NAMED} more"]
    return (
        f"Rule {rule} matched in {alert['nf']}: {'blocked' if alert['is_blocked'] else 'not blocked'}. "
        f"{'Subflows' if len(named) > 1 else 'Flow'}: {'; '.join(named)}."
    )
