"""What gateways tell of their tunnels: public keys, which the other ends get, and how the tunnels are."""

import re
import secrets
import time
from base64 import b64encode
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from django.db import transaction
from django.db.models import Q

from apps.wan.models import SitePair, Standby, TunnelEnd
from apps.wan.selectors import wan_link_list
from apps.wan.services.announcements import announce_links
from apps.wan.services.failovers import moment_of
from apps.wan.services.reports import MAX_AT_S, links_of
from apps.wan.services.rows import NAME
from apps.wan.services.site_routes import with_peers_mark
from apps.wan.services.standbys import with_standbys_mark
from nfvportal.accounts.sealing import seal
from nfvportal.events.models import Event
from nfvportal.inventory.models import Device
from nfvportal.lib.probe_codec import KEY_BYTES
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
    # A report that was still queued must not bring back the key of a revoked machine.
    if keyed and Device.objects.filter(pk=event.device_id, token_rotated_at__gt=event.created_at).exists():
        return
    with transaction.atomic():
        ends = [changed[pk] for pk in sorted(changed)]
        TunnelEnd.objects.bulk_create(
            ends, update_conflicts=True, unique_fields=("wan_link", "device"), update_fields=TOLD
        )
        with_standbys_mark(keyed)
        announce_links(dict.fromkeys(wan_link_list().filter(pk__in=changed)))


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
    TunnelEnd.objects.filter(device=gateway).delete()
    for pair in SitePair.objects.filter(Q(gateway_a=gateway) | Q(gateway_b=gateway)):
        pair.probe_key_sealed = seal(secrets.token_hex(KEY_BYTES))
        pair.save(update_fields=["probe_key_sealed"])
    with_peers_mark([gateway.pk])
