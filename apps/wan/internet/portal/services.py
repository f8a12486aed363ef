"""Internet access: the default and the checks of a pair's settings, and the gateways' reports on providers."""

import re
from collections.abc import Sequence
from typing import Final

from django.db import transaction
from django.db.models import Q

from apps.wan.internet.engine.policy import LOCAL, MODES, OFF, UNMANAGED
from apps.wan.internet.portal.specs import falls_back, is_internet_link, uses_mode
from apps.wan.pairs.portal.announcements import announce_pairs
from apps.wan.pairs.portal.models import (
    DIRECT_PROBE_INTERVAL_MS,
    INTERNET_PROBE_INTERVAL_MS,
    SitePair,
    WanLink,
)
from apps.wan.pairs.portal.reports import known_links, listed_rows
from apps.wan.shared.engine.addresses import EVERYWHERE
from apps.wan.shared.portal.rows import NAME
from apps.wan.uplinks.engine.provider_health import STATES
from apps.wan.uplinks.engine.provider_quality import IMPAIRMENTS
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.southbound.sample_rows import Batch, count, text
from nfvportal.portal.inventory.models import Link

_FLAGS: Final = ("is_active", "has_route")
PROVIDER: Final = Batch(
    "provider",
    {
        "link": text(NAME),
        "state": text(re.compile("|".join(STATES))),
        **dict.fromkeys(_FLAGS, lambda value: isinstance(value, bool)),
    },
    {
        "mtu_bytes": count(68, 65_535),
        "is_sharing": lambda value: isinstance(value, bool),
        "impairment": text(re.compile("|".join(IMPAIRMENTS))),
    },
)


def default_probe_interval_ms(links: Sequence[Link]) -> int:
    """Return the probe interval of a pair with these links that sets none."""
    return INTERNET_PROBE_INTERVAL_MS if any(map(is_internet_link, links)) else DIRECT_PROBE_INTERVAL_MS


def internet_clean(pair: SitePair, links: Sequence[Link]) -> None:
    """Fill in a missing mode and probe interval, and reject settings that cannot work. One query for a new pair.

    Raises:
        InvalidInputError: names the field.
    """
    given: object = pair.probe_interval_ms  # an expression until a new pair has one
    if not isinstance(given, int | float):
        pair.probe_interval_ms = default_probe_interval_ms(links)
    has_uplink = any(map(is_internet_link, links))
    pairs, gateway = SitePair.objects.order_by(), pair.gateway_a_id
    if not pair.internet_access and pair.pk:
        pair.internet_access = (
            pairs.filter(pk=pair.pk).values_list("internet_access", flat=True).first() or UNMANAGED
        )
    if not pair.internet_access:
        # One more pair must not put a firewall on a gateway that is already in service.
        is_new = has_uplink and not pairs.filter(Q(gateway_a=gateway) | Q(gateway_b=gateway)).exists()
        pair.internet_access = LOCAL if is_new else UNMANAGED
    elif pair.internet_access in MODES:
        others = pairs.filter(gateway_a=gateway, internet_access__in=MODES).exclude(pk=pair.pk)
        if other := (others.filter(headquarters_rank=0) if pair.headquarters_rank else others).first():
            limit = f"site pair {other} already manages Internet access on {pair.gateway_a}; select unmanaged"
            raise InvalidInputError("internet_access", limit)
    if pair.headquarters_rank and not has_uplink:
        shared = Link.objects.filter(wan__pair__gateway_a=gateway, wan__pair__headquarters_rank__gt=0)
        has_uplink = any(map(is_internet_link, shared.exclude(wan__pair=pair.pk)))
    if falls_back(pair) and not has_uplink:
        raise InvalidInputError("internet_fallback", "needs an Internet link (one with a WireGuard tunnel)")
    if uses_mode(pair, LOCAL) and not has_uplink:
        field = "internet_access" if pair.internet_access == LOCAL else "internet_classes"
        raise InvalidInputError(field, "local break-out needs an Internet link (one with a WireGuard tunnel)")
    if pair.internet_access == OFF and EVERYWHERE[6] in pair.remote_prefixes:
        raise InvalidInputError(
            "internet_access", "remove the remote prefix ::/0 to turn Internet access off"
        )


def providers_record(events: Sequence[Event]) -> set[int]:
    """Store what branch gateways report of their providers, and return the pairs that changed."""
    reports = [
        ((event.device_id or 0, row["link"]), row, event.at.timestamp())
        for event in events
        for row in listed_rows(PROVIDER, event.data.get("providers"))
    ]
    ids = {key: link.id for key, link in known_links(key for key, _, _ in reports).items() if link.is_side_a}
    changed = set()
    with transaction.atomic():
        own = WanLink.objects.filter(pk__in=ids.values()).order_by("pk").select_for_update(no_key=True)
        links = {link.pk: link for link in own}
        for key, row, at_s in reports:
            if (link := links.get(ids.get(key, 0))) is None or at_s < (old := link.provider_report).get(
                "at_s", 0
            ):
                continue
            new = {name: row.get(name) for name in ("state", *_FLAGS, *PROVIDER.optional)}
            if any(old.get(name) != value for name, value in new.items()):
                changed.add(link.pair_id)
            since_s = old["since_s"] if new["state"] == old.get("state") else at_s
            link.provider_report = {**new, "since_s": since_s, "at_s": at_s}
        rows_update(links.values(), ["provider_report"])
        announce_pairs(SitePair.objects.filter(pk__in=changed).only("pk"))
    return changed
