"""What the checks of LAN rows need to know of their gateways."""

from collections import defaultdict
from collections.abc import Collection
from functools import cached_property
from typing import NamedTuple

from django.db.models import Q

from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.lan.portal.models import LanNetwork, LanSettings
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.base.bulk_sql import grouped
from nfvportal.portal.inventory.models import Interface, Link


class WanPort(NamedTuple):
    """An Internet uplink, or the end of a site pair's link. ``link`` names the first such link, if there is one."""

    name: str
    addresses: list[str]
    link: str


class SiteRows:
    """Rows by the ID of their gateway. Each kind is read on first use, for all gateways at once."""

    def __init__(self, gateway_ids: Collection[int]) -> None:
        self._ids = gateway_ids

    def note(self, row: object) -> None:
        """Let later checks see a row that has passed its own, and is not saved yet."""
        if isinstance(row, LanNetwork):
            others = [each for each in self.networks[row.gateway_id] if each != row]
            self.networks[row.gateway_id] = [*others, row]
        elif isinstance(row, LanSettings):
            self.settings[row.gateway_id] = row

    @cached_property
    def networks(self) -> defaultdict[int, list[LanNetwork]]:
        """Their networks."""
        return grouped(LanNetwork.objects.filter(gateway__in=self._ids), "gateway_id")

    @cached_property
    def settings(self) -> dict[int, LanSettings]:
        """The settings of those that have some."""
        return {row.gateway_id: row for row in LanSettings.objects.filter(gateway__in=self._ids)}

    @cached_property
    def peers(self) -> defaultdict[int, list[IpsecPeer]]:
        """Their IPsec peers."""
        return grouped(IpsecPeer.objects.filter(gateway__in=self._ids), "gateway_id")

    @cached_property
    def headquarters(self) -> set[int]:
        """Those that have branches."""
        pairs = SitePair.objects.order_by().filter(gateway_b__in=self._ids)
        return set(pairs.values_list("gateway_b", flat=True).distinct())

    @cached_property
    def wan_ports(self) -> defaultdict[int, list[WanPort]]:
        """Their interfaces that cannot carry a network."""
        interfaces = Interface.objects.order_by("name").filter(device__in=self._ids)
        ends = list(interfaces.values_list("pk", "device", "name", "addresses", "uplink"))
        pks = [end[0] for end in ends]
        links = Link.objects.order_by("-name").filter(Q(a__in=pks) | Q(b__in=pks), wan__isnull=False)
        first_links = {pk: name for name, *both in links.values_list("name", "a", "b") for pk in both}
        ports = defaultdict(list)
        for pk, gateway_id, name, addresses, uplink_id in ends:
            if uplink_id or pk in first_links:
                ports[gateway_id].append(WanPort(name, addresses, first_links.get(pk, "")))
        return ports
