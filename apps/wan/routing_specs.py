"""What routing between sites adds to the specs of gateways."""

from collections import defaultdict
from collections.abc import Collection
from ipaddress import ip_address
from typing import Any

from apps.wan.engine.site_prefixes import containing
from apps.wan.formats.gateway_spec import MAX_LISTED
from apps.wan.models import BgpNeighbour, GatewayRouting, SitePair


class RoutingSpecs:
    """The routing settings and learned prefixes of some gateways, read in two queries."""

    def __init__(self, gateway_ids: Collection[int]) -> None:
        self._settings = {
            row.gateway_id: row for row in GatewayRouting.objects.filter(gateway__in=gateway_ids)
        }
        self._neighbours: defaultdict[int, list[BgpNeighbour]] = defaultdict(list)
        rows = BgpNeighbour.objects.filter(gateway__in=gateway_ids).defer("received", "rejected")
        for row in rows.order_by("address"):
            self._neighbours[row.gateway_id].append(row)

    def bgp(self, gateway_id: int) -> dict[str, Any]:
        """Return the ``bgp`` entry of a gateway's spec; nothing without neighbours."""
        neighbours = [
            {
                "address": row.address,
                "remote_as": row.remote_as,
                "local_as": row.local_as,
                "password": row.password,
                "max_prefixes": row.max_prefixes,
                "allowed": row.allowed_prefixes,
                "accepted": row.accepted,
                "announces_default": row.announces_default,
            }
            for row in self._neighbours[gateway_id]
        ]
        return {"bgp": {"neighbours": neighbours}} if neighbours else {}

    def extend(self, spec: dict[str, Any], pair: SitePair) -> None:
        """Add learned prefixes, other branches and the headquarters' public address to the spec of a pair."""
        if "problem" in spec:
            return
        if learned := self._learned(pair.gateway_a_id):
            spec["lan_prefixes"] = learned
        if spec["side"] != "a":
            return
        remote = list(dict.fromkeys([*spec["remote_prefixes"], *self.routed(pair)]))
        spec["remote_prefixes"] = remote[:MAX_LISTED]
        if more := remote[MAX_LISTED:]:  # older agents reject a longer list
            spec["more_remote_prefixes"] = more
        if settings := self._settings.get(pair.gateway_b_id):
            for row, link in zip(pair.links.all(), spec["links"], strict=True):
                far = row.link.b if row.link.b.device_id == pair.gateway_b_id else row.link.a
                if (
                    "tunnel" in link
                    and not row.link.is_trusted
                    and (host := settings.public_address_of(far.name))
                ):
                    link["tunnel"]["endpoint" if _is_address(host) else "endpoint_name"] = host

    def routed(self, pair: SitePair) -> list[str]:
        """Return what a branch routes to its headquarters in addition to the configured remote prefixes."""
        settings = self._settings.get(pair.gateway_b_id)
        own = [*(row.prefix for row in pair.subnets.all()), *self._learned(pair.gateway_a_id)]
        others = [
            prefix for prefix in (settings.branch_summary if settings else ()) if not containing(prefix, own)
        ]
        return [*others, *self._learned(pair.gateway_b_id)]

    def _learned(self, gateway_id: int) -> list[str]:
        return sorted({prefix for row in self._neighbours[gateway_id] for prefix in row.accepted})


def _is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
