"""A chain's NF alerts. They are rows of the event log, and share its retention."""

from typing import Any, Final

from django.db.models import QuerySet

from apps.chains.engine.streams.reassembler import Limits
from apps.chains.events import AlertData
from apps.chains.models import Chain
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.schema import FLOW, checked_fields
from nfvportal.portal.events.models import Event

ALERT: Final = "chains.nf_alert"
SUPPRESSED: Final = "chains.nf_alerts_suppressed"


def alert_list(chain: Chain) -> QuerySet[Event]:
    """Return alerts and counts of suppressed ones, newest first; not those of a deleted chain of the same name."""
    return Event.objects.filter(
        type__in=(ALERT, SUPPRESSED), subject=chain.name, created_at__gte=chain.created_at
    )


def alert_data(event: Event) -> AlertData:
    """Return an event of ``alert_list`` as plain data. A field of the wrong type counts as missing."""

    def field(name: str, kind: type, default: object) -> Any:
        value = event.data.get(name)
        return value if type(value) is kind else default

    return {
        "id": event.pk,
        "at_s": event.at.timestamp(),
        "chain": event.subject,
        "nf": field("nf", str, ""),
        "device": event.device_name,
        "signature": field("signature", str, ""),
        "proto": field("proto", str, ""),
        "src": field("src", str, ""),
        "src_port": field("src_port", int, None),
        "dst": field("dst", str, ""),
        "dst_port": field("dst_port", int, None),
        "is_blocked": field("is_blocked", bool, False),
        "suppressed_count": field("count", int, 0) if event.type == SUPPRESSED else 0,
        "severity": field("severity", str, ""),
        "rule_id": field("rule_id", str, ""),
        "subflows": _subflows(field("subflows", list, [])),
    }


def _subflows(rows: list[object]) -> list[dict[str, Any]]:
    try:
        return [checked_fields(FLOW, row) for row in rows[: Limits().subflows_per_connection]]
    except InvalidInputError:
        return []
