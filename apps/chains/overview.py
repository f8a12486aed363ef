"""What chains contribute to the overview, the site pages and the search."""

from collections import defaultdict
from collections.abc import Sequence
from datetime import timedelta
from typing import Final
from urllib.parse import urlencode

from django.db.models import Avg, Count, FloatField, Func, Q
from django.urls import reverse
from django.utils import timezone

from apps.chains.coverage import coverage_of
from apps.chains.events import ChainRow
from apps.chains.models import Chain, Deployment, DeploymentStatus, LatencySample, NfType
from apps.chains.selectors import chain_list, chain_rows
from apps.chains.selectors.devices import devices_with_role
from apps.chains.selectors.verdicts import Verdict, chain_verdicts, status_cell
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, attachment_of
from nfvportal.plugins.overview import Cell, Chart, Metric, SearchHit, SiteSection, State, Tile
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.inventory.models import DeviceStatus, Site

CHART_WINDOW: Final = timedelta(minutes=5)
CHART_STEP_S: Final = 5
SITE_ROWS_MAX: Final = 20
_FAULTS: Final[dict[State, str]] = {
    "down": "critical",
    "degraded": "with a warning",
    "unknown": "without data",
}


def tile() -> Tile:
    """Return the state of all chains."""
    chains = list(chain_list().filter(deployments__is_active=True))
    live = chain_rows(chains)
    # A deployment is active from the order to switch, and live once the classifier has confirmed it.
    confirmed = Deployment.objects.filter(is_installed=True, status=DeploymentStatus.LIVE, chain__in=chains)
    servers = devices_with_role(SERVER_ROLE).aggregate(
        total=Count("pk"), online=Count("pk", filter=Q(status=DeviceStatus.ONLINE))
    )
    if not servers["total"] and not Chain.objects.exists():
        return Tile("idle", "no chains")
    rates_pps = [row["measured_pps"] for row in live if row["measured_pps"] is not None]
    p99s_us = [row["latency_us_p99"] for row in live if row["latency_us_p99"] is not None]
    metrics = [
        Metric("Live chains", f"{confirmed.values('chain').distinct().count()} of {Chain.objects.count()}"),
        Metric("Servers online", f"{servers['online']} of {servers['total']}"),
        Metric("Packets/s", f"{sum(rates_pps):,.0f}" if rates_pps else "–"),
        Metric("Worst p99", _latency(max(p99s_us, default=None))),
    ]
    return Tile(*_state(chain_verdicts(chains)), metrics, _traffic_chart() if live else None)


def site_chains(site: Site, user: AnyUser) -> SiteSection:
    """Return the live chains that run on devices of a site. Site-restricted users cannot see chains."""
    chains: list[Chain] = []
    if has_role(user, Role.VIEWER):
        here = set(site.devices.values_list("pk", flat=True))
        active = Deployment.objects.filter(is_active=True).values_list("chain_id", "device_ids")
        chains = list(chain_list().filter(pk__in=[pk for pk, ids in active if here & set(ids.values())]))
    rows = sorted(
        zip(chain_rows(chains), chain_verdicts(chains), strict=True), key=lambda each: each[1].state == "up"
    )
    cells = [_site_row(*each) for each in rows[:SITE_ROWS_MAX]]
    columns = ["Chain", "Status", "Network functions", "p99 latency"]
    return SiteSection("Chains", columns, cells, len(rows), reverse("chains"))


def site_skipped_networks(site: Site, user: AnyUser) -> SiteSection:
    """Return the networks that the site's attachment points do not inspect."""
    classifiers = devices_with_role(CLASSIFIER_ROLE).filter(site=site).select_related("attachment_point")
    rows = [
        [
            Cell(name),
            Cell("not inspected", state="degraded"),
            Cell(interface),
            Cell(device.name, reverse("chain-devices")),
        ]
        for device in (classifiers if has_role(user, Role.VIEWER) else ())
        for name, interface in coverage_of(attachment_of(device)).skipped.items()
    ]
    columns = ["Network", "Status", "Interface", "Attachment point"]
    return SiteSection(
        "Networks that skip the chains", columns, rows[:SITE_ROWS_MAX], len(rows), reverse("chain-devices")
    )


def search_chains(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Return the chains whose name or title contains the text."""
    if not has_role(user, Role.VIEWER):
        return []
    rows = Chain.objects.filter(Q(name__icontains=text) | Q(title__icontains=text))[:limit]
    return [SearchHit(row.name, reverse("chain", args=[row.name]), row.title) for row in rows]


def search_nf_types(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Return the NF types whose slug or title contains the text."""
    if not has_role(user, Role.VIEWER):
        return []
    rows = NfType.objects.filter(Q(slug__icontains=text) | Q(title__icontains=text))[:limit]
    page = reverse("chain-catalogue")
    return [SearchHit(row.slug, f"{page}?{urlencode({'find': row.slug})}", row.title) for row in rows]


def _state(live: Sequence[Verdict]) -> tuple[State, str]:
    if not live:
        return "idle", "none live"
    for state, words in _FAULTS.items():
        if count := sum(each.state == state for each in live):
            return state, f"{len(live)} live, {count} {words}"
    return "up", f"{len(live)} live"


def _traffic_chart() -> Chart:
    """Return the total packet rate: each chain's mean per step, summed."""
    template = f"floor(extract(epoch FROM %(expressions)s) / {CHART_STEP_S}) * {CHART_STEP_S}"
    samples = LatencySample.objects.filter(at__gte=timezone.now() - CHART_WINDOW, rate_pps__isnull=False)
    steps = samples.annotate(at_s=Func("at", template=template, output_field=FloatField()))
    totals: dict[float, float] = defaultdict(float)
    for row in steps.order_by().values("at_s", "chain_id").annotate(mean_pps=Avg("rate_pps")):
        totals[float(row["at_s"])] += row["mean_pps"]
    return Chart("Traffic", "packets/s", sorted(totals.items()))


def _site_row(row: ChainRow, status: Verdict) -> list[Cell]:
    name = Cell(row["name"], reverse("chain", args=[row["name"]]))
    return [name, status_cell(status), Cell(row["structure"]), Cell(_latency(row["latency_us_p99"]))]


def _latency(latency_us: float | None) -> str:
    return "–" if latency_us is None else f"{latency_us / 1000:.2f} ms"
