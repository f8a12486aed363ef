"""The event ``mptcp.subflow_joined``, rate-limited per site. The change log and webhooks have every join."""

import time
from collections.abc import Sequence
from typing import Final

from django.core.cache import cache

from apps.mptcp.mapping import flow_data, subflow_ends
from apps.mptcp.models import AssociationDomain, Connection
from nfvportal.portal.events.services import event_publish

WINDOW_S: Final = 600
EVENTS_PER_WINDOW: Final = 10
MAX_LISTED: Final = 16


def joins_publish(*, domain: AssociationDomain, connections: Sequence[Connection]) -> None:
    """Publish one event for each connection that gained subflows. The caller holds the domain's lease."""
    if not connections:
        return
    now_s, key = time.time(), f"mptcp:join-events:{domain.pk}"
    recent_s = [at_s for at_s in cache.get(key, []) if at_s > now_s - WINDOW_S]
    for row in connections[: EVENTS_PER_WINDOW - len(recent_s)]:
        recent_s.append(now_s)
        newest = row.subflows.defer("points").order_by("-first_s")[:MAX_LISTED]
        data = {
            "connection": row.pk,
            "site": domain.site.name,
            "subflow_count": row.subflow_count,
            "subflows": [flow_data(subflow_ends(each)) for each in newest],
            "tokens": row.tokens[:MAX_LISTED],
            "is_blockable": row.is_blockable,
            "is_limit_reached": len(recent_s) == EVENTS_PER_WINDOW,
        }
        event_publish(type="mptcp.subflow_joined", at_s=now_s, severity="info", subject=str(row), data=data)
    cache.set(key, recent_s, WINDOW_S)
