"""The demo WAN: one site pair over the lab's three links, with three virtual subnets. Safe to repeat."""

from django.utils import timezone

from apps.wan.history.portal.samples import partitions_make
from apps.wan.lan.portal.models import LanSettings
from apps.wan.lan.portal.services import lan_save
from apps.wan.pairs.portal.drafts import Subnet
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pair_save
from apps.wan.pairs.settings import DIRECT_PROBE_INTERVAL_MS
from nfvportal.portal.inventory.models import Device, Link
from nfvportal.portal.inventory.seeds import seed_once

PAIR = "branch-hq"
LINKS = ("fiber", "dsl", "lte")
SUBNETS = {1: "10.1.1.0/24", 2: "10.1.2.0/24", 3: "10.1.3.0/24"}
# The default of 10 ms is most of what idle gateways cost, and takes a laptop's stalls for link failures.
DEMO_PROBE_INTERVAL_MS = 100


def seed_demo() -> None:
    """Create the site pair once, if the inventory has the branch's gateways and links."""
    partitions_make(timezone.now().date())
    gateways = {device.name: device for device in Device.objects.filter(name__in=("gw-a", "gw-b"))}
    links = list(Link.objects.filter(name__in=LINKS))
    branch = gateways.get("gw-a")
    if branch and seed_once("wan.usage:gw-a") and not LanSettings.objects.filter(gateway=branch).exists():
        lan_save(row=LanSettings(), fields={"gateway": branch}, actor=None)  # so that it reports its hosts
    if len(gateways) < 2 or not links or not seed_once(f"wan.pair:{PAIR}"):
        return
    if SitePair.objects.filter(name=PAIR).exists() or SitePair.objects.filter(links__link__in=links).exists():
        return
    pair = SitePair(
        name=PAIR,
        gateway_a=gateways["gw-a"],
        gateway_b=gateways["gw-b"],
        remote_prefixes=["10.2.0.0/24"],
        has_fast_samples=True,
        # The demo shows the subnet map, so each flow stays on its subnet's link.
        spreads_flows=False,
        proxies_ipv6=False,
    )
    settings = {
        # The demo's traffic, see ``host_specs.TRAFFIC``.
        "class_matches": ["voice=udp:5003", "interactive=tcp:5002", "bulk=tcp:5001", "backup=tcp:5004"],
        "measures_rates": False,
        "internet_balances": False,
    }
    subnets = [Subnet(index, prefix, is_default=index == 1) for index, prefix in SUBNETS.items()]
    pair_save(pair=pair, links=links, subnets=subnets, settings=settings, actor=None)


def demo_setup() -> bool:
    """Probe less often, unless a user has chosen the probe settings."""
    unchanged = {
        "probe_interval_ms": DIRECT_PROBE_INTERVAL_MS,
        "probe_multiplier": SitePair().probe_multiplier,
    }
    if pair := SitePair.objects.filter(name=PAIR, **unchanged).first():
        pair.probe_interval_ms = DEMO_PROBE_INTERVAL_MS
        pair_save(pair=pair, actor=None)
    return True
