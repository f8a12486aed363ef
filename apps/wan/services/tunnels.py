"""What gateways tell of their tunnels: public keys, which the other ends get, and how the tunnels are."""

import re
from typing import Final

from django.db import transaction

from apps.wan.models import TunnelEnd
from apps.wan.selectors import wan_link_list
from apps.wan.services.announcements import announce_link
from apps.wan.services.failovers import moment_of
from apps.wan.services.reports import MAX_AT_S, links_of
from apps.wan.services.rows import NAME, Batch, keeps_limits, number, text
from apps.wan.services.standbys import with_standbys_mark
from nfvportal.events.models import Event

TUNNEL: Final = Batch(
    "tunnel",
    {
        "link": text(NAME),
        "public_key": text(re.compile("[A-Za-z0-9+/]{43}=")),
        "is_up": lambda value: isinstance(value, bool),
        "endpoint": text(re.compile(r"[0-9a-f.:\[\]]{0,53}")),
        "handshake_at_s": number(0, MAX_AT_S),
    },
    {},
)


def tunnels_take(*, event: Event) -> None:
    """Take over what a gateway says of its tunnels; gateways at the other ends get a key that is new."""
    told = event.data.get("tunnels")
    rows = (
        [row for row in told if isinstance(row, dict) and keeps_limits(TUNNEL, row)]
        if isinstance(told, list)
        else []
    )
    if event.device_id is None or not rows:
        return
    links = links_of(event.device_id, [row["link"] for row in rows])
    for row in rows:
        link = links.get(row["link"])
        if link is None or link.link.tunnel_port is None:
            continue
        values = {
            "public_key": row["public_key"],
            "is_up": row["is_up"],
            "endpoint": row["endpoint"],
            "handshake_at": moment_of(row["handshake_at_s"]) if row["handshake_at_s"] else None,
        }
        own = (end for end in link.tunnel_ends.all() if end.device_id == event.device_id)
        before = next(({name: getattr(end, name) for name in values} for end in own), None)
        if before == values:
            continue
        with transaction.atomic():
            TunnelEnd.objects.update_or_create(wan_link=link, device_id=event.device_id, defaults=values)
            if before is None or before["public_key"] != row["public_key"]:
                with_standbys_mark({link.pair.gateway_a_id, link.pair.gateway_b_id} - {event.device_id})
            announce_link(wan_link_list().get(pk=link.pk))
