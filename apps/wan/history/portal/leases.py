"""Requests fast samples for a page or a client that asks about one site."""

from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from apps.wan.formats.gateway_spec import SITE_LEASE
from apps.wan.pairs.portal.announcements import watched_pairs
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.selectors import pair_snapshot
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.fleet.leases import lease_request
from nfvportal.portal.inventory.models import Device, Site

ROLE: Final = "wan.gateway"


def pair_lease(name: str, *, is_script: bool = False) -> None:
    """Request the links, traffic classes and TCP proxy of an existing site pair."""
    lease_request(
        f"wan.pair:{name}", role=ROLE, key=name, device_ids=partial(_machines, name), is_script=is_script
    )


def site_lease(site: Site, *, is_script: bool = False) -> None:
    """Request a site's usage, and the links at which it is the branch."""
    gateways = list(Device.objects.filter(site=site, roles__contains=[ROLE]).values_list("pk", flat=True))
    if gateways:
        lease_request(
            f"wan.site:{site.pk}", role=ROLE, key=SITE_LEASE, device_ids=lambda: gateways, is_script=is_script
        )


def leases_renew() -> None:
    """Renew the leases of the site pairs that have subscribers."""
    for name in SitePair.objects.filter(name__in=watched_pairs()).values_list("name", flat=True):
        pair_lease(name)


def leased_snapshot(user: AnyUser, topic: str) -> dict[str, Any]:
    """Return ``pair_snapshot``, and begin the pair's lease."""
    snapshot = pair_snapshot(user, topic)
    pair_lease(snapshot["pair"]["name"])
    return snapshot


def _machines(pair: str) -> Iterator[int]:
    ends = ("gateway_a", "gateway_b", "gateway_a__standby__device", "gateway_b__standby__device")
    return (pk for row in SitePair.objects.filter(name=pair).values_list(*ends) for pk in row if pk)
