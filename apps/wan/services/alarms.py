"""What is wrong with site pairs, from what their gateways say. A failover that worked is history, not an alarm."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import chain

from django.utils import timezone

from apps.wan.engine.pair_verdict import WORKING
from apps.wan.mapping import worst_state
from apps.wan.models import LinkLatest, SitePair, WanLink
from apps.wan.selectors import FRESH, is_drilled, pair_data
from apps.wan.specs import interfaces_of, pair_problem, proxy_problem
from nfvportal.alarms.models import Alarm
from nfvportal.alarms.services import alarm_clear, alarm_report
from nfvportal.inventory.models import Interface
from nfvportal.jobs.each import for_each

# Probes alone are more than this on a link that carries them; what arrives although nobody hears it was dropped later.
CARRYING_BPS = 10_000


@dataclass(frozen=True, slots=True)
class Cause:
    """A cause of alarm; ``at`` is when a gateway says that it began, ``providers`` those of the links that failed."""

    kind: str
    key: str
    subject: str
    words: str
    at: datetime | None = None
    providers: tuple[str, ...] = ()


def alarms_compare(pairs: Iterable[SitePair]) -> None:
    """Report what is wrong with site pairs, and clear what is no more. What is known already costs no write.

    Args:
        pairs: of ``described_pairs`` with the links' states and newest measurements.
    """
    rows = {f"site_pair:{pair.pk}": pair for pair in pairs}
    interfaces = interfaces_of(rows.values())
    told = for_each(rows.values(), lambda pair: list(causes_of(pair, interfaces)), task="wan.alarms")
    causes = {(cause.kind, cause.key): cause for cause in chain.from_iterable(told)}
    known = Alarm.objects.filter(kind__startswith="wan.", lasts=True).values_list("kind", "key")
    lasting = {(kind, key) for kind, key in known if key.split("/")[0] in rows}
    for kind, key in lasting - causes.keys():
        alarm_clear(kind=kind, key=key)
    for name in causes.keys() - lasting:
        cause, pair = causes[name], rows[name[1].split("/")[0]]
        alarm_report(
            kind=cause.kind, key=cause.key, subject=cause.subject, words=cause.words, at=cause.at,
            causes=[f"provider {name}" for name in cause.providers],
            data={"pair": pair.name, "sites": [pair.gateway_a.site_id, pair.gateway_b.site_id]},
            site_id=pair.gateway_a.site_id,
        )  # fmt: skip


def causes_of(pair: SitePair, interfaces: Mapping[int, Sequence[Interface]]) -> Iterator[Cause]:
    """Yield what is wrong with a pair now; one cause each, however many reports tell of it."""
    key, seen = f"site_pair:{pair.pk}", pair_data(pair)
    states = {row: worst_state(row.states.all()) for row in pair.links.all()}
    if not any(states.values()) and "unknown" in {pair.gateway_a.status, pair.gateway_b.status}:
        return  # a new branch, whose gateway has not joined yet, wakes nobody
    if problem := pair_problem(pair):
        words = f"{problem}. Until that is mended its gateways go on as they did."
        yield Cause("wan.pair_incomplete", key, pair.name, words)
    if problem := proxy_problem(pair, interfaces):
        words = f"The TCP proxy {problem}. Until then each new TCP connection uses one link at a time."
        yield Cause("wan.proxy_off", key, pair.name, words)
    bad = {
        row: state for row, state in states.items() if state is not None and state.state in ("down", "lossy")
    }
    drilled = {row for row in bad if is_drilled(row, timezone.now())}
    for row in bad.keys() - drilled:
        state = bad[row]
        kind, providers = f"wan.link_{state.state}", _providers([row])
        yield Cause(kind, f"{key}/{row.pk}", row.link.name, seen["words"], state.since, providers)
    down = [row for row, state in bad.items() if state.state == "down"]
    up_count = sum(link["state"] in WORKING for link in seen["links"])
    if seen["state"] == "down" or (
        seen["state"] == "unknown" and any(states.values()) and not _is_carrying(pair)
    ):
        yield Cause("wan.site_cut_off", key, pair.name, seen["words"], providers=_providers(down))
    elif seen["state"] == "unknown" or (
        up_count + len(drilled) == 1 and len(states) > 2
    ):  # of two, the one that is down says it
        yield Cause("wan.failover_off", key, pair.name, seen["words"])


def _providers(rows: Iterable[WanLink]) -> tuple[str, ...]:
    return tuple(sorted({row.link.provider for row in rows if row.link.provider}))


def _is_carrying(pair: SitePair) -> bool:
    """Whether frames arrive at side ``a``: then a firewall, not the links, keeps the gateways from each other."""
    newest: list[LinkLatest] = [row.latest for row in pair.links.all() if hasattr(row, "latest")]
    return any(timezone.now() - row.at < FRESH and (row.rx_bps or 0) > CARRYING_BPS for row in newest)
