"""What chains add to a site's drop log. Site-restricted users cannot see chains."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Final

from django.db.models import Q
from django.urls import reverse
from django.utils import timezone

from apps.chains.events import AlertData
from apps.chains.models import ChainDrop, Deployment
from apps.chains.selectors.alerts import ALERT, alert_data
from apps.chains.selectors.devices import devices_with_role
from apps.chains.specs import CLASSIFIER_ROLE
from nfvportal.plugins import Cell, Drop
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.site_networks import records_hosts

ENTRIES_MAX: Final = 50
KEPT: Final = timedelta(days=1)


def site_drops(site: Site, user: AnyUser, addresses: Sequence[str]) -> list[Drop]:
    """Return the newest drops. One that raised an alert names its signature; the kernel's path has only those."""
    classifiers = (
        list(devices_with_role(CLASSIFIER_ROLE).filter(site=site)) if has_role(user, Role.VIEWER) else []
    )
    if not classifiers or not all(map(records_hosts, classifiers)):
        return []
    rows = ChainDrop.objects.filter(site=site).select_related("chain").order_by("-at")
    if addresses:
        rows = rows.filter(Q(source__in=addresses) | Q(destination__in=addresses))
    found = [
        Drop(
            row.at.timestamp(),
            row.source,
            row.destination,
            row.service,
            row.packet_count,
            replace(_cause(row.chain.name, row.nf), detail=row.reason),
            row.website,
        )
        for row in rows[:ENTRIES_MAX]
    ]
    drops = {_key(each): each for each in found}
    for alert in reversed(_blocking_alerts([each.pk for each in classifiers], addresses)):
        service = alert["proto"] if alert["dst_port"] is None else f"{alert['proto']}:{alert['dst_port']}"
        drop = Drop(
            alert["at_s"], alert["src"], alert["dst"], service, 1, _cause(alert["chain"], alert["nf"])
        )
        known = drops.get(_key(drop), drop)
        cause = replace(known.cause, detail=alert["signature"])
        drops[_key(drop)] = replace(known, at_s=max(known.at_s, drop.at_s), cause=cause)
    return list(drops.values())


def _blocking_alerts(classifier_ids: Sequence[int], addresses: Sequence[str]) -> list[AlertData]:
    here = Deployment.objects.filter(is_installed=True, device_ids__classifier__in=classifier_ids)
    events = Event.objects.filter(
        type=ALERT,
        subject__in=list(here.values_list("chain__name", flat=True)),
        at__gte=timezone.now() - KEPT,
        data__is_blocked=True,
    )
    if addresses:
        events = events.filter(Q(data__src__in=list(addresses)) | Q(data__dst__in=list(addresses)))
    return [alert_data(event) for event in events[:ENTRIES_MAX]]


def _cause(chain: str, nf: str) -> Cell:
    return Cell(f"{nf.partition('.')[0]} of the chain {chain}", reverse("chain", args=[chain]))


def _key(drop: Drop) -> tuple[str, ...]:
    return drop.source, drop.destination, drop.service, drop.cause.text, drop.website
