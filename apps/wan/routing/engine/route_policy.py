"""The import policy across sites: a prefix learned by BGP must not take over another site's network."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from apps.wan.shared.engine.addresses import of_version, version_of
from apps.wan.shared.engine.site_prefixes import PrefixOwners, containing, filter_reason

# All headquarters gateways are one owner: redundant ones announce the same networks.
HEADQUARTERS: Final = "headquarters"


@dataclass(frozen=True, slots=True)
class Announcement:
    """What one neighbour announces to a gateway.

    Args:
        held: the prefixes that were accepted before. They take precedence over new ones.
        reserved: the gateway's connected networks, other than the neighbour's.
    """

    gateway: int
    prefixes: Sequence[str]
    held: Collection[str] = ()
    allowed: Collection[str] = ()
    reserved: Collection[str] = ()


def review(
    announcements: Sequence[Announcement],
    subnets: Mapping[int, Collection[str]],
    headquarters: Collection[str],
    most: int,
) -> list[dict[str, str]]:
    """Return for each announcement the reason why each prefix is rejected, empty for an accepted one.

    A headquarters prefix that contains a branch's network is an aggregate, within which branches may announce.

    Args:
        subnets: the virtual subnets of each branch gateway. Any other gateway is a headquarters.
        headquarters: the configured networks of the headquarters.
        most: how many prefixes one gateway may learn.
    """
    owners = PrefixOwners()
    for gateway, prefixes in subnets.items():
        for prefix in prefixes:
            owners.add(prefix, gateway)
    for prefix in headquarters:
        if not owners.inside(prefix, HEADQUARTERS):
            owners.add(prefix, HEADQUARTERS)
    reasons: list[dict[str, str]] = [{} for _ in announcements]
    learned: defaultdict[int, set[str]] = defaultdict(set)
    queue = sorted(
        (prefix not in each.held, each.gateway not in subnets, at, prefix)
        for at, each in enumerate(announcements)
        for prefix in each.prefixes
    )
    for _, is_headquarters, at, prefix in queue:
        each = announcements[at]
        reason = filter_reason(prefix, each.allowed) or _conflict(
            prefix, each, subnets.get(each.gateway), owners
        )
        if not reason and len(learned[each.gateway]) >= most and prefix not in learned[each.gateway]:
            reason = f"the gateway already has {most:,} learned prefixes"
        reasons[at][prefix] = reason
        if reason:
            continue
        learned[each.gateway].add(prefix)
        if not is_headquarters:
            owners.add(prefix, each.gateway)
        elif not owners.inside(prefix, HEADQUARTERS):
            owners.add(prefix, HEADQUARTERS)
    return reasons


def _conflict(prefix: str, source: Announcement, own: Collection[str] | None, owners: PrefixOwners) -> str:
    if network := containing(prefix, own or ()):
        return f"already routed as virtual subnet {network}"
    if network := containing(prefix, source.reserved):
        return f"part of the gateway's connected network {network}"
    if own is None:
        network = owners.around(prefix, HEADQUARTERS)
    elif of_version(version_of(prefix), own):
        network = owners.around(prefix, source.gateway) or owners.inside(prefix, source.gateway)
    else:
        return f"the branch has no IPv{version_of(prefix)} virtual subnet"
    return f"overlaps {network} of another site" if network else ""
