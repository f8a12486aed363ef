"""The rows of the list of site pairs. ``pairWords`` in ``static/js/wan/words.js`` labels one pair in the same way."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from django.db.models import QuerySet

from apps.wan.events import AgentData, PairData, PairLink
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.link_badges import LOSS_RATIO, is_pending
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.selectors import FRESH
from apps.wan.pairs.portal.summaries import pair_summaries
from nfvportal.portal.web.pages.durations import duration_text

# TABLE: state of a row -> its label. Worst first.
STATES: Final = {
    "down": "down",
    "unknown": "no failover",
    "stale": "stale",
    "degraded": "degraded",
    "pending": "pending",
    "up": "up",
}
RANKS: Final = {state: rank for rank, state in enumerate(STATES)}
LINK_LABELS: Final = {"pausing": "stalling", "hold_down": "hold-down"}


class LinkMark(NamedTuple):
    """A link in a row; ``rate`` is empty unless it carries traffic."""

    name: str
    state: str
    label: str
    rate: str
    is_drained: bool


@dataclass(frozen=True, slots=True)
class PairLine:
    """A site pair as the list shows it. Stale data is never shown as healthy.

    Args:
        age: why the pair's reported state may be stale; empty while it is fresh.
    """

    pair: PairData
    age: str
    now_s: float
    is_pending: bool = False

    @property
    def state(self) -> str:
        """A key of ``STATES``."""
        if self.is_pending:
            return "pending"
        return "stale" if self.age and self.pair["state"] in ("up", "degraded") else self.pair["state"]

    @property
    def rank(self) -> tuple[int, int]:
        """Lower is worse."""
        return RANKS[self.state], RANKS[self.pair["state"]]

    @property
    def badge(self) -> str:
        """The colour and shape of its state."""
        return {"unknown": "warning", "pending": "unknown"}.get(self.state, self.state)

    @property
    def label(self) -> str:
        """The text of its badge."""
        if self.is_pending:
            return "pending"
        label = STATES[self.pair["state"]]
        return f"was {label}" if self.age and self.state != "unknown" else label

    @property
    def detail(self) -> str:
        """The diagnosis."""
        if self.is_pending:
            return self.age
        prefix = "Last report: " if self.age and self.state != "unknown" else ""
        return f"{self.age} {prefix}{self.pair['message']}".strip()

    @property
    def since(self) -> datetime | None:
        """When the reported state began."""
        return datetime.fromtimestamp(self.pair["since_s"], UTC) if self.pair["since_s"] else None

    @property
    def throughput_bps(self) -> float | None:
        """The sum over the links that carry traffic."""
        rates = [bps for link in self.pair["links"] if (bps := self._carried_bps(link)) is not None]
        return sum(rates) if rates else None

    @property
    def throughput(self) -> str:
        """The same with its unit."""
        return rate_text(self.throughput_bps)

    @property
    def marks(self) -> list[LinkMark]:
        """Its links."""
        return [
            LinkMark(
                link["name"],
                link["state"],
                LINK_LABELS.get(link["state"], link["state"]),
                "" if (bps := self._carried_bps(link)) is None else rate_text(bps),
                link["is_drained"],
            )
            for link in self.pair["links"]
        ]

    @property
    def text(self) -> str:
        """What the filter searches."""
        ends = (self.pair["a"], self.pair["b"])
        names = [name for end in ends for name in (end["site"], end["site_title"], end["gateway"])]
        return " ".join(
            [self.pair["name"], *names, self.label, *(link["name"] for link in self.pair["links"])]
        )

    def _carried_bps(self, link: PairLink) -> float | None:
        is_fresh = self.now_s - (link["at_s"] or 0) <= FRESH.total_seconds()
        if not is_fresh or link["state"] not in WORKING or link["goodput_bps"] is None:
            return None
        # Interface counters include what the provider's queue drops.
        return min(link["goodput_bps"], link["capacity_bps"])


def pair_lines(pairs: QuerySet[SitePair], now_s: float) -> list[PairLine]:
    """Return the rows of some pairs, in their order. Six queries."""
    summaries = pair_summaries(pairs)
    agents = {agent["device"]: agent for agent in summaries["agents"]}
    fresh_after = datetime.fromtimestamp(now_s, UTC) - FRESH
    losing = WanLink.objects.filter(latest__mean_loss_ratio__gte=LOSS_RATIO, latest__at__gte=fresh_after)
    lossy = set(losing.order_by().values_list("link__name", flat=True))
    return [
        PairLine(
            _with_losses(pair, lossy),
            _age(pair, agents, now_s),
            now_s,
            is_pending(pair["state"], *(agents[end["gateway"]]["status"] for end in (pair["a"], pair["b"]))),
        )
        for pair in summaries["pairs"]
    ]


def _with_losses(pair: PairData, lossy: set[str]) -> PairData:
    """Mark the links that lose packets although the gateways report them as up."""
    marked = [link for link in pair["links"] if link["state"] == "up" and link["name"] in lossy]
    for link in marked:
        link["state"] = "lossy"
    if marked and pair["state"] == "up":
        message = f"Packet loss on {', '.join(link['name'] for link in marked)}."
        pair.update({"state": "degraded", "message": message, "since_s": None})
    return pair


def _age(pair: PairData, agents: Mapping[str, AgentData], now_s: float) -> str:
    gateways = (agents.get(pair["a"]["gateway"]), agents.get(pair["b"]["gateway"]))
    if gone := [agent for agent in gateways if agent and agent["status"] != "online"]:
        return " ".join(
            f"{agent['device']} has been offline for {_span(now_s - agent['last_seen_s'])}."
            if agent["last_seen_s"]
            else f"The agent of {agent['device']} has never connected."
            for agent in gone
        )
    newest_s = max((link["at_s"] or 0 for link in pair["links"]), default=0)
    if pair["state"] == "unknown" or now_s - newest_s <= FRESH.total_seconds():
        return ""
    return f"No measurement for {_span(now_s - newest_s)}." if newest_s else "No measurement yet."


def _span(duration_s: float) -> str:
    return duration_text(timedelta(seconds=duration_s))


def rate_text(bps: float | None) -> str:
    """Return a rate as ``rate`` in ``static/js/format.js`` does.

    >>> [rate_text(bps) for bps in (0, 4000, 2.5e7, 1.5e9)]
    ['0.0 Mbit/s', '4.0 kbit/s', '25.0 Mbit/s', '1.50 Gbit/s']
    """
    if bps is None:
        return "–"
    if bps >= 1e9:
        return f"{bps / 1e9:.2f} Gbit/s"
    return f"{bps / 1e6:.1f} Mbit/s" if bps >= 1e5 or bps == 0 else f"{bps / 1e3:.1f} kbit/s"


def size_text(size_bytes: int) -> str:
    """Return a volume with its unit."""
    factor, unit = next(
        (each for each in ((1e12, "TB"), (1e9, "GB"), (1e6, "MB")) if size_bytes >= each[0]), (1e3, "kB")
    )
    return f"{size_bytes / factor:.1f} {unit}"
