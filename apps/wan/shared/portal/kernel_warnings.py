"""Which features of a site pair the kernels of its gateways cannot provide."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from django.db.models import Q

from apps.wan.internet.engine.policy import HEADQUARTERS, LOCAL
from apps.wan.internet.portal.models import WanSettings
from apps.wan.internet.portal.specs import needs_proxy, uses_mode
from apps.wan.pairs.portal.drafts import gateways_of
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.inventory.kernel_needs import kernel_warnings
from nfvportal.portal.inventory.models import Device

# Needs of one side only.
SIDES: Final = {"wan.internet": "a", "wan.internet_qos": "a", "wan.backhaul": "b"}


def pair_needs(pair: SitePair) -> list[str]:
    """Return the kernel needs of the options that a pair has enabled."""
    is_used = {
        "wan.internet": pair.branch.is_managed,
        "wan.backhaul": uses_mode(pair, HEADQUARTERS),
        "wan.tcp_proxy": needs_proxy(pair),
        "wan.disjoint_paths": pair.has_disjoint_paths,
        "wan.qos": bool(pair.branch.traffic_classes),
        "wan.internet_qos": bool(pair.branch.traffic_classes) and uses_mode(pair, LOCAL),
        "wan.duplication": "voice" in pair.branch.traffic_classes and pair.call_copies != "never",
    }
    return [need for need in is_used if is_used[need]]


def pair_warnings(pair: SitePair, needs: Collection[str]) -> dict[str, list[str]]:
    """Return the warnings about a pair's gateways and their standbys, by need. One query at most."""
    return _warnings(pair, needs, _machines([pair] if needs else []))


def enabling_warnings(changes: Iterable[tuple[SitePair, Collection[str]]]) -> list[str]:
    """Return the warnings about the options of pairs, apart from the needs that each had before. One query at most."""
    added = [(pair, [need for need in pair_needs(pair) if need not in before]) for pair, before in changes]
    machines = _machines([pair for pair, needs in added if needs])
    return [
        text for pair, needs in added for texts in _warnings(pair, needs, machines).values() for text in texts
    ]


def _machines(pairs: Iterable[SitePair]) -> Mapping[int, list[Device]]:
    """Return each gateway of some pairs with its standby, by the gateway's ID."""
    ids, machines = gateways_of(pairs), defaultdict(list)
    rows = Device.objects.filter(Q(pk__in=ids) | Q(stands_by__gateway__in=ids))
    for each in rows.select_related("stands_by"):
        machines[each.stands_by.gateway_id if hasattr(each, "stands_by") else each.pk].append(each)
    return machines


def _warnings(
    pair: SitePair, needs: Collection[str], machines: Mapping[int, list[Device]]
) -> dict[str, list[str]]:
    sides = dict.fromkeys(machines[pair.gateway_a_id], "a") | dict.fromkeys(machines[pair.gateway_b_id], "b")
    ordered = sorted(sides, key=str)
    return {
        need: kernel_warnings((each for each in ordered if SIDES.get(need) in (None, sides[each])), [need])
        for need in needs
    }


def gateway_warnings(gateway: Device, settings: WanSettings) -> list[str]:
    """Return what a gateway and its standby lack for their Internet access and its queues."""
    needs = ["wan.internet", *(["wan.qos", "wan.internet_qos"] if settings.traffic_classes else [])]
    machines = Device.objects.filter(Q(pk=gateway.pk) | Q(stands_by__gateway=gateway))
    return kernel_warnings(machines, needs) if settings.is_managed else []
