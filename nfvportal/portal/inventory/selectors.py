"""Reads of the inventory."""

from typing import Any

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db.models import Q, QuerySet

from nfvportal.portal.inventory.models import Device, Interface, Link, Site


def site_list() -> QuerySet[Site]:
    """Return all sites."""
    return Site.objects.all()


def site_tags(sites: QuerySet[Site] | None = None) -> list[str]:
    """Return the tags that some sites, or all, have."""
    rows = (site_list() if sites is None else sites).order_by().values_list("tags", flat=True).distinct()
    return sorted({tag for tags in rows for tag in tags})


def device_list(*, site: str = "", kind: str = "", status: str = "", role: str = "") -> QuerySet[Device]:
    """Return devices with their site; filters that are empty do not count."""
    devices = Device.objects.select_related("site")
    if site:
        devices = devices.filter(site__name=site)
    if kind:
        devices = devices.filter(kind=kind)
    if status:
        devices = devices.filter(status=status)
    if role:
        devices = devices.filter(roles__contains=[role])
    return devices


def interface_list(*, device: str = "") -> QuerySet[Interface]:
    """Return interfaces with their device."""
    interfaces = Interface.objects.select_related("device")
    return interfaces.filter(device__name=device) if device else interfaces


def link_list(*, kind: str = "") -> QuerySet[Link]:
    """Return links with both ends, their devices and sites."""
    links = Link.objects.select_related("a__device__site", "b__device__site")
    return links.filter(kind=kind) if kind else links


def links_of(device_id: int) -> QuerySet[Link]:
    """Return the links of a device. Two queries.

    Asked by the links' own columns: by those of their ends, Postgres may join every interface with every other while
    its statistics are of an empty table; 800 links then took more than 4 s.
    """
    ends = list(Interface.objects.filter(device=device_id).values_list("pk", flat=True))
    return link_list().filter(Q(a__in=ends) | Q(b__in=ends))


def devices_snapshot(user: AbstractBaseUser | AnonymousUser, topic: str) -> dict[str, Any]:
    """Return what the topic ``devices`` starts with: nothing; who hears of a change fetches the page again."""
    del user, topic
    return {}
