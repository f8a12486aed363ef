"""Stores what gateways report about their IPsec tunnels, and raises the alarm for one that fails."""

import logging
from collections.abc import Mapping
from typing import Final

from django.db import transaction
from django.utils import timezone

from apps.wan.formats.ipsec_spec import MAX_PEERS, MAX_TUNNELS
from apps.wan.ipsec.engine.status import TunnelStatus
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.ipsec.portal.selectors import UP, tunnel_views
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import items, record, write_record
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.desired_states import device_announce

logger = logging.getLogger(__name__)
ALARM: Final = "wan.ipsec_down"
_STATUSES: Final = items(record(TunnelStatus), 0, MAX_PEERS * MAX_TUNNELS)


def tunnels_record(*, event: Event) -> None:
    """Store the tunnels in a gateway's state event. Invalid and outdated reports are ignored."""
    if event.device_id is None or not event.data.get("ipsec"):
        return
    try:
        statuses = {each.number: each for each in _STATUSES("ipsec", event.data["ipsec"])}
    except InvalidInputError as error:
        logger.warning("event %s from %s has an invalid IPsec report: %s", event.pk, event.device_name, error)
        return
    with transaction.atomic():
        peers = IpsecPeer.objects.filter(gateway=event.device_id).exclude(reported_at__gt=event.at)
        for peer in peers.select_for_update(of=("self",)).select_related("gateway"):
            _peer_record(peer, statuses, event)


def _peer_record(peer: IpsecPeer, statuses: Mapping[int, TunnelStatus], event: Event) -> None:
    peer.reported_at = min(event.at, timezone.now())
    before, peer.reports, at_s = peer.reports, {}, peer.reported_at.timestamp()
    for tunnel in (each for each in peer.tunnels if each.number in statuses):
        status, former = statuses[tunnel.number], before.get(str(tunnel.number), {})
        has_changed = status.is_up != former.get("is_up", False)
        since_s = at_s if has_changed else former.get("since_s", at_s)
        peer.reports[str(tunnel.number)] = write_record(status) | {"since_s": since_s}
        if has_changed:
            event_publish(
                type="wan.ipsec_up" if status.is_up else "wan.ipsec_down",
                at_s=at_s,
                severity="info" if status.is_up else "warning",
                subject=peer.name,
                data={"address": tunnel.address},
                device_id=peer.gateway_id,
                device_name=peer.gateway.name,
            )
    peer.save(update_fields=["reports", "reported_at"])
    if peer.reports != before:
        alarm_update(peer)
        device_announce(peer.gateway_id)


def alarm_key(peer: IpsecPeer) -> str:
    """Return the key of a peer's alarm."""
    return f"device:{peer.gateway_id}/ipsec/{peer.pk}"


def alarm_update(peer: IpsecPeer) -> None:
    """Raise or clear a peer's alarm. A tunnel that is still connecting changes nothing."""
    tunnels = tunnel_views(peer)
    if all(each.state == UP for each in tunnels):
        alarm_clear(kind=ALARM, key=alarm_key(peer))
    elif failures := [f"Tunnel to {each.address}: {each.message}" for each in tunnels if each.cause]:
        remaining = ["The other tunnel works."] * any(each.state == UP for each in tunnels)
        alarm_report(
            kind=ALARM,
            key=alarm_key(peer),
            subject=f"{peer.gateway.name}:{peer.name}",
            words=" ".join([*failures, *remaining]),
            data={"peer": peer.pk},
            device_id=peer.gateway_id,
            site_id=peer.gateway.site_id,
        )
