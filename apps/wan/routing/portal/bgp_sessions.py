"""Stores what gateways report about their BGP sessions, and raises the alarm for a session that is down."""

import logging
from ipaddress import get_mixed_type_key, ip_network
from typing import Final, NamedTuple

from django.db import transaction
from django.utils import timezone

from apps.wan.formats.gateway_spec import MAX_NEIGHBOURS
from apps.wan.formats.pair_spec import MAX_LEARNED
from apps.wan.routing.portal.models import BgpNeighbour
from apps.wan.routing.portal.site_routes import routing_lock, site_routes_refresh
from nfvportal.common.checks import flag_of, list_of, object_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs import records
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.desired_states import device_announce

logger = logging.getLogger(__name__)
BGP_DOWN: Final = "wan.bgp_down"
# Part of BIRD's error -> what to do about it.
ADVICE: Final = {
    "Bad peer AS": "Check the AS numbers at both ends.",
    "limit": "Raise the prefix limit, or announce fewer prefixes.",
    "listening socket": "Another program on the gateway may be using TCP port 179.",
    "BIRD": "",
    "no address": "Check the neighbour's address and the gateway's LAN interface.",
    "": "Check the router's BGP settings, the password, and that firewalls allow TCP port 179.",
}


class _Report(NamedTuple):
    state: str
    message: str
    received: list[str]


_PREFIXES = records.items(records.prefix(4, 6), 0, 2 * MAX_LEARNED)


def sessions_record(*, event: Event) -> None:
    """Store the sessions in a gateway's state event. Invalid and outdated reports are ignored."""
    if event.device_id is None or not event.data.get("bgp"):
        return
    try:
        reports = dict(map(_report, list_of("bgp", event.data["bgp"], 0, MAX_NEIGHBOURS)))
    except InvalidInputError as error:
        logger.warning("event %s from %s has an invalid BGP report: %s", event.pk, event.device_name, error)
        return
    with transaction.atomic():
        routing_lock()
        rows = BgpNeighbour.objects.filter(gateway=event.device_id, address__in=reports)
        has_new_prefixes = False
        for row in rows.exclude(reported_at__gt=event.at).select_related("gateway"):
            before, report = _Report(row.state, row.message, row.received), reports[row.address]
            has_new_prefixes |= report.received != row.received
            row.reported_at = min(event.at, timezone.now())
            row.since = row.since if report.state == row.state else row.reported_at
            row.state, row.message, row.received = report
            row.save(update_fields=[*report._fields, "since", "reported_at"])
            if report != before:
                _alarm_update(row)
                device_announce(row.gateway_id)
        if has_new_prefixes:
            site_routes_refresh([event.device_id])


def alarm_key(neighbour: BgpNeighbour) -> str:
    """Return the key of a session's alarm."""
    return f"device:{neighbour.gateway_id}/bgp/{neighbour.pk}"


def _report(value: object) -> tuple[str, _Report]:
    item = object_of("bgp", value)
    is_established = flag_of("is_established", item.get("is_established"))
    networks = set(map(ip_network, _PREFIXES("prefixes", item.get("prefixes"))))
    return str(item.get("address")), _Report(
        BgpNeighbour.ESTABLISHED if is_established else BgpNeighbour.DOWN,
        str(item.get("message", ""))[:200],
        [str(network) for network in sorted(networks, key=get_mixed_type_key)],
    )


def _alarm_update(row: BgpNeighbour) -> None:
    if row.state == BgpNeighbour.ESTABLISHED:
        alarm_clear(kind=BGP_DOWN, key=alarm_key(row))
        return
    advice = next(text for part, text in ADVICE.items() if part in row.message)
    alarm_report(
        kind=BGP_DOWN,
        key=alarm_key(row),
        subject=str(row),
        words=f"The session with {row.address} is down. {row.message}. {advice}".strip(),
        data={"gateway": row.gateway.name},
        device_id=row.gateway_id,
        site_id=row.gateway.site_id,
    )
