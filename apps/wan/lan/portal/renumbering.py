"""What a change of a network's addresses means for hosts, and for settings that name them."""

from collections.abc import Iterator, Sequence
from ipaddress import ip_network
from typing import Literal

from apps.wan.lan.engine.values import parse_gateway_address
from apps.wan.lan.portal.models import LanNetwork
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.renumbering import Renumbering, orphan_warnings
from nfvportal.portal.config.section import Data

_VERSIONS: dict[str, Literal[4, 6]] = {"address": 4, "address6": 6}


def renumberings(site_id: int, before: Data, after: Data) -> Iterator[Renumbering]:
    """Yield the prefixes that change. Raises ``InvalidInputError`` for an invalid address."""
    for name, version in _VERSIONS.items():
        old, new = (
            ip_network(parse_gateway_address(name, each[name], version), strict=False)
            if each.get(name)
            else None
            for each in (before, after)
        )
        if old and old != new:
            yield Renumbering(site_id, old, new)


def renumbering_warnings(records: Sequence[ChangeRecord]) -> Iterator[str]:
    """Yield the orphaned addresses, and the hosts that lose their gateway."""
    own = [each for each in records if each.section == "wan.networks"]
    changes = [
        one
        for each in own
        if each.before
        for site in each.site_ids
        for one in renumberings(site, each.before, each.after)
    ]
    # A file renames a network by deleting it, and adding another with its prefix.
    added = {
        ip_network(each.after[name], strict=False)
        for each in (own if changes else ())
        for name in _VERSIONS
        if each.after.get(name)
    }
    yield from orphan_warnings([each for each in changes if each.new or each.old not in added])
    moved = [
        each.object_id
        for each in own
        if each.action == "update"
        and len({data.get("address", "").partition("/")[0] for data in (each.before, each.after)}) > 1
    ]
    for row in LanNetwork.objects.filter(pk__in=moved).select_related("gateway"):
        until = (
            f"renew their leases, within {row.lease_minutes} minutes" if row.has_dhcp else "are reconfigured"
        )
        static = " Those with static addresses must be reconfigured." if row.has_dhcp else ""
        yield f"The hosts of {row} at {row.gateway} are offline until they {until}.{static}"
