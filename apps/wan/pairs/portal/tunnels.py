"""What gateways tell of their tunnels: public keys, which the other ends get, and how the tunnels are."""

import re
import time
from base64 import b64encode
from collections.abc import Mapping, Sequence
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from django.db import transaction
from django.db.models import Q

from apps.wan.pairs.portal.announcements import LinkChange, announce_links
from apps.wan.pairs.portal.models import SitePair, TunnelEnd, WanLink
from apps.wan.pairs.portal.probe_keys import new_probe_key
from apps.wan.pairs.portal.reports import MAX_AT_S, known_links, listed_rows, moment_of, trust_test
from apps.wan.routing.portal.site_routes import with_peers_mark
from apps.wan.shared.portal.rows import NAME
from apps.wan.standby.portal.models import Standby
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.southbound.sample_rows import Batch, number, text
from nfvportal.portal.inventory.models import Device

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


def tunnels_take(events: Sequence[Event], gateway_of: Mapping[int, int]) -> None:
    """Take over what gateways say of their tunnels; gateways at the other ends get a key that is new.

    Args:
        gateway_of: for each reporting device, the gateway that it stands by for, or itself.

    Complexity: a constant number of queries.
    """
    rows = {
        (gateway_of[event.device_id or 0], row["link"]): (row, event)
        for event in events
        for row in listed_rows(TUNNEL, event.data.get("tunnels"))
    }
    if not (links := {key: link for key, link in known_links(rows).items() if link.has_tunnel}):
        return
    ends = TunnelEnd.objects.filter(wan_link__in=[link.id for link in links.values()])
    stored = {each[:2]: each[2:] for each in ends.values_list("wan_link", "device", *TOLD)}
    changed, keyed, reports = {}, set(), {}
    for (device_id, name), link in sorted(links.items()):
        (row, event), before = rows[device_id, name], stored.get((link.id, device_id))
        shaken_at = moment_of(row["handshake_at_s"]) if row["handshake_at_s"] else None
        told = row["public_key"], row["is_up"], row["endpoint"], shaken_at
        if before is None or before[0] != row["public_key"]:
            keyed.add(link)
        if before != told:
            reports[link] = event
            changed[link] = TunnelEnd(
                wan_link_id=link.id, device_id=device_id, **dict(zip(TOLD, told, strict=True))
            )
    with transaction.atomic():
        # A link that is being deleted would fail the commit. A revocation takes these locks too.
        locked = WanLink.objects.filter(pk__in=[link.id for link in changed]).order_by("pk")
        present = set(locked.select_for_update(no_key=True).values_list("pk", flat=True))
        is_trusted = trust_test(reports.values())
        changed = {
            link: end for link, end in changed.items() if link.id in present and is_trusted(reports[link])
        }
        TunnelEnd.objects.bulk_create(
            changed.values(), update_conflicts=True, unique_fields=("wan_link", "device"), update_fields=TOLD
        )
        with_standbys_mark({link.peer_id for link in keyed if link in changed})
        announce_links([LinkChange(link) for link in changed])


def gateway_revoke(device: Device) -> None:
    """Make all peers forget the keys that a stolen gateway has."""
    gateway = device
    if standby := Standby.objects.select_for_update().filter(Q(gateway=device) | Q(device=device)).first():
        # The two derive their tunnel key from each other's keys. A key that nobody has gives the other a new one.
        key = (
            X25519PrivateKey.generate()
            .public_key()
            .public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        )
        standby.told[str(device.pk)] = {
            "is_active": False,
            "public_key": b64encode(key).decode(),
            "at_s": time.time(),
        }
        standby.save(update_fields=["told"])
        gateway = standby.gateway
    pairs = SitePair.objects.filter(Q(gateway_a=gateway) | Q(gateway_b=gateway))
    # Wait for a report that is being stored.
    list(
        WanLink.objects.filter(pair__in=pairs).order_by("pk").select_for_update(no_key=True).values_list("pk")
    )
    TunnelEnd.objects.filter(device=gateway).delete()
    for pair in pairs:
        pair.probe_key_sealed = new_probe_key()
        pair.save(update_fields=["probe_key_sealed"])
    with_peers_mark([gateway.pk])
