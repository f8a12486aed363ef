"""What gateways tell of their tunnels: public keys, which the other ends get, and how the tunnels are."""

import re
from typing import Final

from django.db import transaction

from apps.wan.models import TunnelEnd
from apps.wan.selectors import wan_link_list
from apps.wan.services.announcements import announce_links
from apps.wan.services.failovers import moment_of
from apps.wan.services.reports import MAX_AT_S, links_of
from apps.wan.services.rows import NAME
from apps.wan.services.standbys import with_standbys_mark
from nfvportal.events.models import Event
from nfvportal.southbound.sample_rows import Batch, keeps_limits, number, text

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
TOLD: Final = ("public_key", "is_up", "endpoint", "handshake_at")


def tunnels_take(*, event: Event) -> None:
    """Take over what a gateway says of its tunnels; gateways at the other ends get a key that is new.

    Complexity: a constant number of queries.
    """
    told = event.data.get("tunnels")
    rows = (
        [row for row in told if isinstance(row, dict) and keeps_limits(TUNNEL, row)]
        if isinstance(told, list)
        else []
    )
    if event.device_id is None or not rows:
        return
    links = links_of(event.device_id, [row["link"] for row in rows])
    changed, keyed = {}, set()
    for row in rows:
        link = links.get(row["link"])
        if link is None or link.link.tunnel_port is None:
            continue
        shaken_at = moment_of(row["handshake_at_s"]) if row["handshake_at_s"] else None
        end = TunnelEnd(
            wan_link=link, device_id=event.device_id, public_key=row["public_key"], is_up=row["is_up"],
            endpoint=row["endpoint"], handshake_at=shaken_at,
        )  # fmt: skip
        before = next((each for each in link.tunnel_ends.all() if each.device_id == event.device_id), None)
        if before is None or any(getattr(before, name) != getattr(end, name) for name in TOLD):
            changed[link.pk] = end
        if before is None or before.public_key != end.public_key:
            keyed |= {link.pair.gateway_a_id, link.pair.gateway_b_id} - {event.device_id}
    with transaction.atomic():
        ends = [changed[pk] for pk in sorted(changed)]
        TunnelEnd.objects.bulk_create(
            ends, update_conflicts=True, unique_fields=("wan_link", "device"), update_fields=TOLD
        )
        with_standbys_mark(keyed)
        announce_links(dict.fromkeys(wan_link_list().filter(pk__in=changed)))
