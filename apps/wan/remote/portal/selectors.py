"""Which devices may connect, and the state of each. Pages, REST and specs all take it from here."""

from collections.abc import Iterable, Iterator
from datetime import timedelta
from typing import Final

from django.db.models import Exists, OuterRef, Q, QuerySet
from django.utils import timezone

from apps.wan.lan.portal.selectors import LanStatus, Status
from apps.wan.remote.portal.models import RemoteAccess, RemoteDevice
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.portal.accounts.access import AnyUser, Role, within_sites
from nfvportal.portal.accounts.models import SiteLimit

# A connected device sends something every 25 s, which the gateway reports within 35 s.
SEEN_WITHIN: Final = timedelta(seconds=90)


def device_list() -> QuerySet[RemoteDevice]:
    """Return all devices with what ``device_statuses`` reads."""
    return RemoteDevice.objects.select_related("owner", "access__gateway__site")


def entitled_devices() -> QuerySet[RemoteDevice]:
    """Return those whose owner is active, has a role, and is not restricted to other sites."""
    limits = SiteLimit.objects.filter(user=OuterRef("owner"))
    has_role = Q(owner__groups__name__in=list(Role))
    is_here = ~Exists(limits) | Exists(limits.filter(site=OuterRef("access__gateway__site")))
    return RemoteDevice.objects.filter(
        Q(owner__is_superuser=True) | (has_role & is_here), owner__is_active=True
    ).distinct()


def self_service_sites(user: AnyUser) -> QuerySet[RemoteAccess]:
    """Return where a user may add devices."""
    rows = RemoteAccess.objects.filter(is_self_service=True).select_related("gateway__site")
    return within_sites(rows, user, "gateway__site")


def device_statuses(devices: Iterable[RemoteDevice]) -> Iterator[tuple[RemoteDevice, Status]]:
    """Yield rows of ``device_list`` with their states. A few queries for each site."""
    devices = list(devices)
    ids = set(entitled_devices().filter(pk__in=[each.pk for each in devices]).values_list("pk", flat=True))
    sites: dict[int, tuple[RemoteAccess, Status | None]] = {}
    for device in devices:
        if device.access_id not in sites:
            sites[device.access_id] = device.access, LanStatus(device.access.gateway).unconfirmed
        yield device, _status(device, *sites[device.access_id], is_entitled=device.pk in ids)


def _status(
    device: RemoteDevice, access: RemoteAccess, unconfirmed: Status | None, *, is_entitled: bool
) -> Status:
    now = timezone.now()
    if device.expires_at <= now:
        return Status("idle", "expired", "It needs a new file.")
    if unconfirmed:
        return unconfirmed
    if not is_entitled:
        return Status("idle", "suspended", "Its owner is inactive, or has no role at this site.")
    if device.key_number not in access.sealed_keys or not containing(device.address, access.network.prefixes):
        return Status("degraded", "outdated", "The site's key or network has changed. It needs a new file.")
    advice = "Its file has the former key. Get a new one." * (device.key_number != access.key_number)
    if device.seen_at and device.seen_at > now - SEEN_WITHIN:
        return Status("up", "connected", advice)
    return Status("idle", "not connected", advice)


def revocation_notice(access: RemoteAccess) -> str:
    """Return why a revoked device may still get in; empty if the gateway is online."""
    if LanStatus(access.gateway).is_online:
        return ""
    return f"{access.gateway} is offline. Until it is back, a revoked device can still connect, unless it has expired."
