"""Which features of a site pair the kernels of its gateways cannot provide."""

from collections.abc import Collection
from typing import Final

from django.db.models import Q

from apps.wan.internet.engine.policy import HEADQUARTERS, LOCAL
from apps.wan.internet.portal.models import WanSettings
from apps.wan.internet.portal.specs import needs_proxy, uses_mode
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
    gateways = (pair.gateway_a_id, pair.gateway_b_id)
    rows = Device.objects.filter(Q(pk__in=gateways) | Q(stands_by__gateway__in=gateways))
    sides = {
        each: "a" if pair.gateway_a_id in (each.pk, _primary_of(each)) else "b"
        for each in (rows.select_related("stands_by") if needs else ())
    }
    return {
        need: kernel_warnings((each for each, side in sides.items() if SIDES.get(need, side) == side), [need])
        for need in needs
    }


def enabling_warnings(pair: SitePair, needed_before: Collection[str] = ()) -> list[str]:
    """Return the warnings about the options of a pair, apart from the needs that it had before."""
    needs = [need for need in pair_needs(pair) if need not in needed_before]
    return [text for texts in pair_warnings(pair, needs).values() for text in texts]


def _primary_of(device: Device) -> int | None:
    return device.stands_by.gateway_id if hasattr(device, "stands_by") else None


def gateway_warnings(gateway: Device, settings: WanSettings) -> list[str]:
    """Return what a gateway and its standby lack for their Internet access and its queues."""
    needs = ["wan.internet", *(["wan.qos", "wan.internet_qos"] if settings.traffic_classes else [])]
    machines = Device.objects.filter(Q(pk=gateway.pk) | Q(stands_by__gateway=gateway))
    return kernel_warnings(machines, needs) if settings.is_managed else []
