"""What is wrong with site pairs, from what their gateways say. A failover that worked is history, not an alarm."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from itertools import chain

from django.db.models import F, Func, TextField, Value
from django.utils import timezone

from apps.wan.diagnostics.portal.selectors import Findings, findings_of
from apps.wan.gateway.portal.specs import interfaces_of, pair_problem, proxy_problem
from apps.wan.internet.portal.selectors import provider_data, provider_faults
from apps.wan.internet.portal.specs import needs_proxy
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.faults import (
    forwarding_faults,
    link_fault,
    offline_fault,
    pair_findings,
    private_endpoint_fault,
    proxy_failures,
)
from apps.wan.pairs.portal.lost_headquarters import headquarters_in_use, lost_headquarters, lost_origin
from apps.wan.pairs.portal.mapping import worst_state
from apps.wan.pairs.portal.models import Drill, LinkLatest, LinkState, SitePair, WanLink
from apps.wan.pairs.portal.quality import POOR_MINUTES, poor_links
from apps.wan.pairs.portal.selectors import FRESH, SAMPLE_FRESH, is_drilled, pair_data
from apps.wan.pairs.portal.silent_peers import SilentPeers, silent_peers
from apps.wan.uplinks.portal.selectors import untunnelled_uplinks, uplink_status
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import AlarmReport, alarms_update
from nfvportal.portal.events.bulk_reactions import is_storm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import DesiredState, DeviceMark, DeviceStatus, Interface
from nfvportal.portal.jobs.each import for_each

# Probes alone are more than this on a link that carries them; what arrives although nobody hears it was dropped later.
CARRYING_BPS = 10_000
# Of two gateways that start together, the first receives no probes until the second runs.
STARTUP_GRACE = timedelta(seconds=30)
# An alarm stays open for a while after its cause has ended. These kinds must then stop describing the pair's state.
ENDED = {
    "wan.link_down": "{} was down.",
    "wan.link_lossy": "{} was losing packets.",
    "wan.poor_quality": "{} was losing packets.",
    "wan.provider_down": "The provider of {} did not reach the Internet.",
    "wan.site_cut_off": "The gateways of {} could not reach each other.",
    "wan.headquarters_lost": "The gateways of {} could not reach each other.",
    "wan.failover_off": "{} could not fail over.",
}


@dataclass(frozen=True, slots=True)
class Cause:
    """A cause of alarm; ``at`` is when a gateway says that it began, ``providers`` those of the links that failed.

    ``is_unconfirmed``: no link is known to have failed; the gateways only receive no probes from each other.
    ``may_be_over``: the report that ends it may be among the waiting events.
    ``awaits_pings``: a gateway's pings may still show that only its peer's agent has stopped.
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
    may_be_over: bool = False
    awaits_pings: bool = False


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What is read once for many site pairs. ``tested_links`` have had a failover test.

    ``failed_lines`` are the uplinks of headquarters that have an alarm of their own.
    ``unconfigured`` gateways are online, and still wait for a configuration.
    """

    interfaces: Mapping[int, Sequence[Interface]]
    findings: Findings
    tested_links: Collection[int]
    lost_headquarters: Collection[int]
    headquarters_in_use: Mapping[int, SitePair]
    poor_links: Mapping[int, float]
    silent_peers: SilentPeers
    failed_lines: Collection[int]
    unconfigured: Collection[int]


def alarms_compare(pairs: Iterable[SitePair], *, read_at: datetime, checks_settings: bool) -> None:
    """Report what is wrong with site pairs, and clear what is no more. What is known already costs no write.

    Args:
        pairs: of ``described_pairs`` with the links' states and newest measurements.
        read_at: when they were read. An alarm that has changed since may rest on newer states, and is not cleared.
        checks_settings: whether to look for incomplete pairs too, which is a quarter of the work.
    """
    if not (rows := {f"site_pair:{pair.pk}": pair for pair in pairs}):
        return
    around = _surroundings(rows.values())
    told = for_each(
        rows.values(), lambda pair: list(causes_of(pair, around, checks_settings)), task="wan.alarms"
    )
    causes = {(cause.kind, cause.key): cause for cause in chain.from_iterable(told)}
    for pair, words in proxy_failures(list(filter(needs_proxy, rows.values()))):
        key = f"site_pair:{pair.pk}"
        causes.setdefault(("wan.proxy_off", key), Cause("wan.proxy_off", key, pair.name, words))
    about = Func(F("key"), Value("/"), 1, function="split_part", output_field=TextField())
    alarms = Alarm.objects.alias(about=about).filter(kind__startswith="wan.", about__in=rows, lasts=True)
    alarms = alarms if checks_settings else alarms.exclude(kind="wan.pair_incomplete")
    stored = list(alarms.values_list("changed_at", "kind", "key", "subject", "words", "data", "causes"))
    reworded, cleared = [], []
    for changed_at, known in ((row[0], AlarmReport(*row[1:])) for row in stored):
        pair = rows[known.key.split("/")[0]]
        if cause := causes.pop((known.kind, known.key), None):
            now = _report_of(cause, pair)
        elif read_at < changed_at <= timezone.now():
            continue
        elif cause := _unrecovered(pair, known.kind, known.key):
            now = replace(known, subject=cause.subject, words=cause.words)
        else:
            cleared.append((known.kind, known.key))
            now = (
                replace(known, words=ENDED[known.kind].format(known.subject))
                if known.kind in ENDED
                else known
            )
        if now.texts != known.texts:
            reworded.append(now)
    starting = _starting_devices() if any(cause.is_unconfirmed for cause in causes.values()) else set()
    # The periodic check after the storm reports what has lasted.
    is_behind = any(cause.may_be_over for cause in causes.values()) and is_storm()
    reported = [
        replace(_report_of(cause, pair), seen_at=read_at)
        for cause in causes.values()
        for pair in [rows[cause.key.split("/")[0]]]
        if not (cause.is_unconfirmed and starting & {pair.gateway_a_id, pair.gateway_b_id})
        if not (cause.may_be_over and is_behind) and not cause.awaits_pings
    ]
    alarms_update(reported=reported, reworded=reworded, cleared=cleared)


def _surroundings(pairs: Collection[SitePair]) -> Surroundings:
    tested = Drill.objects.filter(wan_link__pair__in=pairs).order_by().values_list("wan_link", flat=True)
    troubled = {
        pair.gateway_b_id
        for pair in pairs
        if all(
            (state := worst_state(row.states.all())) and state.state not in WORKING
            for row in pair.links.all()
        )
    }
    unprobed = [
        pair
        for pair in pairs
        if any(state.state == "unknown" for row in pair.links.all() for state in row.states.all())
    ]
    return Surroundings(
        interfaces_of(pairs),
        findings_of(pairs),
        set(tested),
        lost_headquarters(troubled),
        headquarters_in_use(pairs),
        poor_links([row.pk for pair in pairs for row in pair.links.all()]),
        silent_peers(unprobed),
        _failed_lines(pairs),
        _unconfigured(unprobed),
    )


def _unconfigured(pairs: Iterable[SitePair]) -> set[int]:
    gateways = [each for pair in pairs for each in (pair.gateway_a, pair.gateway_b)]
    online = {each.pk for each in gateways if each.status == DeviceStatus.ONLINE}
    states = DesiredState.objects.filter(device__in=online, role="wan.gateway", problem="")
    marks = DeviceMark.objects.filter(device_id__in=online)
    unanswered = states.exclude(applied_revision=F("revision"))
    return {*marks.values_list("device_id", flat=True), *unanswered.values_list("device_id", flat=True)}


def _failed_lines(pairs: Iterable[SitePair]) -> set[int]:
    lines = {row.hub_uplink_id for pair in pairs for row in pair.links.all() if row.hub_uplink_id}
    statuses = map(uplink_status, untunnelled_uplinks().filter(pk__in=lines))
    return {each.uplink.pk for each in statuses if each.state == "down"}


def _explained(failed: Collection[WanLink], around: Surroundings) -> set[WanLink]:
    """Return the failed links that get no alarm, because another one names the line that is down."""
    at_hub = {row for row in failed if row.hub_uplink_id in around.failed_lines}
    alarmed = {row.uplink_id for row in failed if row not in at_hub and not row.is_spare}
    return at_hub | {row for row in failed if row.is_spare and row.uplink_id in alarmed}


def _report_of(cause: Cause, pair: SitePair) -> AlarmReport:
    return AlarmReport(
        cause.kind, cause.key, cause.subject, cause.words, at=cause.at, site_id=pair.gateway_a.site_id,
        causes=[*(f"provider {name}" for name in cause.providers), *cause.origins],
        data={"pair": pair.name, "sites": [pair.gateway_a.site_id, pair.gateway_b.site_id]},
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


def causes_of(pair: SitePair, around: Surroundings, checks_settings: bool) -> Iterator[Cause]:
    """Yield what is wrong with a pair now; one cause each, however many reports tell of it."""
    key, seen, findings = f"site_pair:{pair.pk}", pair_data(pair), around.findings
    states = {row: worst_state(row.states.all()) for row in pair.links.all()}
    is_unprobed = all(state is None or state.state == "unknown" for state in states.values())
    reporting = {state.device_id for row in states for state in row.states.all()}
    silent = [one for one in (pair.gateway_a, pair.gateway_b) if one.pk not in reporting]
    if is_unprobed and any(one.status == "unknown" for one in silent):
        return  # a new branch, whose gateway has not joined yet, wakes nobody
    if checks_settings and (problem := pair_problem(pair)):
        words = f"{problem}. The gateways keep their previous configuration."
        yield Cause("wan.pair_incomplete", key, pair.name, words)
    if is_unprobed and any(one.pk in around.unconfigured for one in silent):
        return  # it cannot probe before it has its configuration
    for row, message, provider_since_s in provider_faults(pair):
        state = states[row]
        has_returned = state is not None and state.since.timestamp() > provider_since_s
        failure = Cause("wan.provider_down", f"{key}/{row.pk}", row.link.name, message)
        yield replace(failure, providers=_providers([row]), may_be_over=has_returned)
    if problem := proxy_problem(pair, around.interfaces):
        words = f"The TCP proxy {problem}. Until then, new TCP connections use one link at a time."
        yield Cause("wan.proxy_off", key, pair.name, words)
    bad = {
        row: state for row, state in states.items() if state is not None and state.state in ("down", "lossy")
    }
    drilled = {row for row in bad if row.pk in around.tested_links and is_drilled(row, timezone.now())}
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
    is_unknown = seen["state"] == "unknown"
    is_forwarding = is_unknown and pair.pk in around.silent_peers.forwarding
    if is_unknown and (offline := offline_fault(pair, is_forwarding=is_forwarding)):
        seen["message"], faults = offline, {}
    explained = _explained(failed, around)
    for row in (
        faults.keys() - bad.keys() - explained if seen["state"] == "degraded" else ()
    ):  # it has never been up
        yield Cause("wan.link_down", f"{key}/{row.pk}", row.link.name, f"{seen['message']} {faults[row]}")
    for row in bad.keys() - drilled - explained:
        state = bad[row]
        kind, providers = f"wan.link_{state.state}", _providers([row])
        words = f"{seen['message']} {faults.get(row, '')}".strip()
        yield Cause(kind, f"{key}/{row.pk}", row.link.name, words, state.since, providers)
    yield from _poor_quality(key, states, around.poor_links)
    down = [row for row, state in bad.items() if state.state == "down"]
    up_count = sum(link["state"] in WORKING for link in seen["links"])
    words = " ".join([seen["message"], *list(faults.values())[:1]])
    cause = partial(Cause, key=key, subject=pair.name, words=words, is_unconfirmed=is_unknown and not down)
    is_silent = is_unknown and any(states.values()) and not is_forwarding and not _is_carrying(pair)
    if seen["state"] == "down" or is_silent:
        cause = partial(cause, awaits_pings=is_silent and pair.pk in around.silent_peers.undecided)
        lost = (lost_origin(pair.gateway_b.name),) if pair.gateway_b_id in around.lost_headquarters else ()
        if other := around.headquarters_in_use.get(pair.pk):
            words = f"{pair.gateway_a} cannot reach {pair.gateway_b}, and uses {other.gateway_b}."
            yield cause(
                "wan.headquarters_lost", words=words, origins=lost or (f"headquarters {pair.gateway_b}",)
            )
        else:
            yield cause("wan.site_cut_off", providers=() if lost else _providers(down), origins=lost)
    elif is_unknown or (
        up_count + len(drilled) == 1 and len(states.keys() - explained) > 2
    ):  # of two, the one that is down says it
        yield cause("wan.failover_off")


def _poor_quality(
    key: str, states: Mapping[WanLink, LinkState | None], losses: Mapping[int, float]
) -> Iterator[Cause]:
    """Gateways call a link lossy only when they leave it, and they never leave the last one."""
    used = [row for row, state in states.items() if state and state.state in ("up", "pausing")]
    for row in used if all(row.pk in losses for row in used) else ():
        loss = f"{100 * losses[row.pk]:.1f} % of its packets for {POOR_MINUTES} minutes"
        words = f"{row.link.name} has lost {loss}, and there is no better link. See the site's timeline."
        yield Cause("wan.poor_quality", f"{key}/{row.pk}", row.link.name, words, providers=_providers([row]))


def _providers(rows: Iterable[WanLink]) -> tuple[str, ...]:
    return tuple(sorted({row.link.provider for row in rows if row.link.provider}))


def _is_carrying(pair: SitePair) -> bool:
    """Whether the peer's frames arrive at side ``a``: then a firewall, not the links, blocks the probes."""
    newest: list[LinkLatest] = [row.latest for row in pair.links.all() if hasattr(row, "latest")]
    now = timezone.now()
    silent_since = max(state.since for row in pair.links.all() for state in row.states.all())
    # An older measurement counts only if it began during the silence.
    fresh = (
        row
        for row in newest
        if now - row.at
        < (FRESH if row.at - timedelta(seconds=(row.interval_s or 60)) > silent_since else SAMPLE_FRESH)
    )
    rates = (
        row.rx_bps if row.peer_rx_bps is None else row.peer_rx_bps for row in fresh
    )  # None: an older agent
    return any((rate_bps or 0) > CARRYING_BPS for rate_bps in rates)
