"""What is wrong with site pairs, from what their gateways say. A failover that worked is history, not an alarm."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from itertools import chain

from django.utils import timezone

from apps.wan.engine.pair_verdict import WORKING
from apps.wan.mapping import worst_state
from apps.wan.models import LinkLatest, SitePair, WanLink
from apps.wan.models.lan import LanReport
from apps.wan.selectors import FRESH, is_drilled, pair_data
from apps.wan.selectors.diagnoses import Findings, findings_of
from apps.wan.selectors.faults import (
    forwarding_faults,
    link_fault,
    offline_fault,
    pair_findings,
    private_endpoint_fault,
    proxy_failures,
)
from apps.wan.selectors.internet import provider_data, provider_faults
from apps.wan.specs.gateway import interfaces_of, pair_problem, proxy_problem
from apps.wan.specs.internet import needs_proxy
from nfvportal.alarms.models import Alarm
from nfvportal.alarms.services import MAX_MESSAGE_LENGTH, alarm_clear, alarm_report, alarm_reword
from nfvportal.events.models import Event
from nfvportal.inventory.models import Interface
from nfvportal.jobs.each import for_each

# Probes alone are more than this on a link that carries them; what arrives although nobody hears it was dropped later.
CARRYING_BPS = 10_000
# Of two gateways that start together, the first receives no probes until the second runs.
STARTUP_GRACE = timedelta(seconds=30)
# An alarm stays open for a while after its cause has ended. These kinds must then stop describing the pair's state.
ENDED = {
    "wan.link_down": "{} was down.",
    "wan.link_lossy": "{} was losing packets.",
    "wan.provider_down": "The provider of {} did not reach the Internet.",
    "wan.site_cut_off": "The gateways of {} could not reach each other.",
    "wan.headquarters_lost": "The gateways of {} could not reach each other.",
    "wan.failover_off": "{} could not fail over.",
}


@dataclass(frozen=True, slots=True)
class Cause:
    """A cause of alarm; ``at`` is when a gateway says that it began, ``providers`` those of the links that failed.

    ``is_unconfirmed``: no link is known to have failed; the gateways only receive no probes from each other.
    ``origins``: what else it may share with the alarms of other pairs, which are then notified together.
    """

    kind: str
    key: str
    subject: str
    words: str
    at: datetime | None = None
    providers: tuple[str, ...] = ()
    is_unconfirmed: bool = False
    origins: tuple[str, ...] = ()


def alarms_compare(pairs: Iterable[SitePair]) -> None:
    """Report what is wrong with site pairs, and clear what is no more. What is known already costs no write.

    Args:
        pairs: of ``described_pairs`` with the links' states and newest measurements.
    """
    rows = {f"site_pair:{pair.pk}": pair for pair in pairs}
    interfaces, findings = interfaces_of(rows.values()), findings_of(rows.values())
    told = for_each(
        rows.values(), lambda pair: list(causes_of(pair, interfaces, findings)), task="wan.alarms"
    )
    causes = {(cause.kind, cause.key): cause for cause in chain.from_iterable(told)}
    for pair, words in proxy_failures(list(filter(needs_proxy, rows.values()))):
        key = f"site_pair:{pair.pk}"
        causes.setdefault(("wan.proxy_off", key), Cause("wan.proxy_off", key, pair.name, words))
    prefix = (
        next(iter(rows)) if len(rows) == 1 else ""
    )  # after a failover, skip the alarms of all other pairs
    alarms = Alarm.objects.filter(kind__startswith="wan.", key__startswith=prefix, lasts=True)
    known = alarms.values_list("kind", "key", "subject", "words")
    lasting = {
        (kind, key): (subject, words) for kind, key, subject, words in known if key.split("/")[0] in rows
    }
    for (kind, key), (subject, words) in lasting.items():
        cause = causes.get((kind, key)) or _unrecovered(rows[key.split("/")[0]], kind, key)
        if cause is None:
            if kind in ENDED:
                alarm_reword(kind=kind, key=key, subject=subject, words=ENDED[kind].format(subject))
            alarm_clear(kind=kind, key=key)
        elif (subject, words) != (cause.subject, cause.words[:MAX_MESSAGE_LENGTH]):
            alarm_reword(kind=kind, key=key, subject=cause.subject, words=cause.words)
    new = [causes[name] for name in causes.keys() - lasting.keys()]
    starting = _starting_devices() if any(cause.is_unconfirmed for cause in new) else set()
    for cause in new:
        pair = rows[cause.key.split("/")[0]]
        if cause.is_unconfirmed and starting & {pair.gateway_a_id, pair.gateway_b_id}:
            continue
        alarm_report(
            kind=cause.kind, key=cause.key, subject=cause.subject, words=cause.words, at=cause.at,
            causes=[*(f"provider {name}" for name in cause.providers), *cause.origins],
            data={"pair": pair.name, "sites": [pair.gateway_a.site_id, pair.gateway_b.site_id]},
            site_id=pair.gateway_a.site_id,
        )  # fmt: skip


def _unrecovered(pair: SitePair, kind: str, key: str) -> Cause | None:
    """Return the cause that keeps a link's alarm active while its state is unknown."""
    row = next((row for row in pair.links.all() if key.endswith(f"/{row.pk}")), None)
    if (
        row is None
        or kind not in ENDED
        or ((state := worst_state(row.states.all())) and state.state != "unknown")
    ):
        return None
    if kind == "wan.provider_down" and not ((data := provider_data(row)) and data["state"] == "unknown"):
        return None
    words = f"{ENDED[kind].format(row.link.name)} No recovery has been reported; its state is unknown."
    return Cause(kind, key, row.link.name, words)


def _starting_devices() -> set[int | None]:
    """Return the devices whose agents have just started; one that has only reconnected is not among them."""
    started = Event.objects.filter(
        type="inventory.device_online", created_at__gt=timezone.now() - STARTUP_GRACE, data__is_new_boot=True
    )
    return set(started.values_list("device_id", flat=True))


def causes_of(
    pair: SitePair, interfaces: Mapping[int, Sequence[Interface]], findings: Findings
) -> Iterator[Cause]:
    """Yield what is wrong with a pair now; one cause each, however many reports tell of it."""
    key, seen = f"site_pair:{pair.pk}", pair_data(pair)
    states = {row: worst_state(row.states.all()) for row in pair.links.all()}
    is_unprobed = all(state is None or state.state == "unknown" for state in states.values())
    reporting = {state.device_id for row in states for state in row.states.all()}
    gateways = (pair.gateway_a, pair.gateway_b)
    if is_unprobed and any(one.status == "unknown" and one.pk not in reporting for one in gateways):
        return  # a new branch, whose gateway has not joined yet, wakes nobody
    if problem := pair_problem(pair):
        words = f"{problem}. The gateways keep their previous configuration."
        yield Cause("wan.pair_incomplete", key, pair.name, words)
    for row, message in provider_faults(pair):
        yield Cause(
            "wan.provider_down", f"{key}/{row.pk}", row.link.name, message, providers=_providers([row])
        )
    if problem := proxy_problem(pair, interfaces):
        words = f"The TCP proxy {problem}. Until then, new TCP connections use one link at a time."
        yield Cause("wan.proxy_off", key, pair.name, words)
    bad = {
        row: state for row, state in states.items() if state is not None and state.state in ("down", "lossy")
    }
    drilled = {row for row in bad if is_drilled(row, timezone.now())}
    for gateway, words in forwarding_faults(pair, findings):
        origins = (f"the firewall of {gateway.name}",)
        yield Cause("wan.forwarding_blocked", f"{key}/{gateway.pk}", pair.name, words, origins=origins)
    for gateway, words in pair_findings(pair, findings, "address"):
        origins = (f"the modem of {gateway.name}",)
        yield Cause("wan.address_overlap", f"{key}/{gateway.pk}", pair.name, words, origins=origins)
    failed = [row for row, state in states.items() if state is None or state.state in ("down", "unknown")]
    if words := private_endpoint_fault(pair, failed, findings):
        origins = (f"the address of {pair.gateway_b.name}",)
        yield Cause("wan.private_endpoint", key, pair.name, words, origins=origins)
    faults = {row: fault for row in failed if (fault := link_fault(pair, row, findings))}
    if seen["state"] == "unknown" and (offline := offline_fault(pair)):
        seen["message"], faults = offline, {}
    for row in faults.keys() - bad.keys() if seen["state"] == "degraded" else ():  # it has never been up
        yield Cause("wan.link_down", f"{key}/{row.pk}", row.link.name, f"{seen['message']} {faults[row]}")
    for row in bad.keys() - drilled:
        state = bad[row]
        kind, providers = f"wan.link_{state.state}", _providers([row])
        words = f"{seen['message']} {faults.get(row, '')}".strip()
        yield Cause(kind, f"{key}/{row.pk}", row.link.name, words, state.since, providers)
    down = [row for row, state in bad.items() if state.state == "down"]
    up_count = sum(link["state"] in WORKING for link in seen["links"])
    is_unknown = seen["state"] == "unknown"
    words = " ".join([seen["message"], *list(faults.values())[:1]])
    cause = partial(Cause, key=key, subject=pair.name, words=words, is_unconfirmed=is_unknown and not down)
    if seen["state"] == "down" or (is_unknown and any(states.values()) and not _is_carrying(pair)):
        if other := _headquarters_in_use(pair):
            words = f"{pair.gateway_a} cannot reach {pair.gateway_b}, and uses {other.gateway_b}."
            yield cause("wan.headquarters_lost", words=words, origins=(f"headquarters {pair.gateway_b}",))
        else:
            yield cause("wan.site_cut_off", providers=_providers(down))
    elif is_unknown or (
        up_count + len(drilled) == 1 and len(states) > 2
    ):  # of two, the one that is down says it
        yield cause("wan.failover_off")


def _headquarters_in_use(pair: SitePair) -> SitePair | None:
    """Return the site pair to another headquarters, if the branch is online and reports that it uses it."""
    if not pair.headquarters_rank or pair.gateway_a.status != "online":
        return None
    report = (
        LanReport.objects.filter(gateway=pair.gateway_a_id).values_list("headquarters", flat=True).first()
    )
    others = pair.gateway_a.pairs_a.exclude(pk=pair.pk).select_related("gateway_b")
    return others.filter(name=(report or {}).get("pair", "")).first()


def _providers(rows: Iterable[WanLink]) -> tuple[str, ...]:
    return tuple(sorted({row.link.provider for row in rows if row.link.provider}))


def _is_carrying(pair: SitePair) -> bool:
    """Whether the peer's frames arrive at side ``a``: then a firewall, not the links, blocks the probes."""
    newest: list[LinkLatest] = [row.latest for row in pair.links.all() if hasattr(row, "latest")]
    fresh = (row for row in newest if timezone.now() - row.at < FRESH)
    rates = (
        row.rx_bps if row.peer_rx_bps is None else row.peer_rx_bps for row in fresh
    )  # None: an older agent
    return any((rate_bps or 0) > CARRYING_BPS for rate_bps in rates)
