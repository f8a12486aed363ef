"""The interface of a gateway's parts, and the state that they share. Parts do not import each other."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.batches import BatchKind, Columns, typed
from apps.wan.formats.gateway_spec import AskedPair, GatewaySettings
from apps.wan.formats.link_feedback import Feedback, feedback_of
from apps.wan.formats.pair_spec import GatewayLink, InternetPolicy, PairSpec, QueuedClass
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.reservations.engine.grants import Grant, Rates
from apps.wan.shared.agent.uplinks import Uplinks, own_policy, own_uplinks
from apps.wan.uplinks.engine.link_condition import LinkCondition
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.trace_records import Trace
from nfvportal.datapath.linux.uplinks import Uplink


@dataclass(frozen=True, slots=True)
class TunnelFacts:
    """A tunnel as this end sees it. ``handshake_at_s`` is 0 until the first handshake.

    ``endpoint`` is the configured address at a branch, and at the headquarters where the branch was last seen.
    ``problem`` says why this end cannot build it. A VXLAN tunnel has no key, and is reported only with a problem.
    """

    link: str
    public_key: str
    is_up: bool
    endpoint: str
    handshake_at_s: float
    problem: str = ""


class LinkHealth(NamedTuple):
    """The usable links of a site pair as ``allocate`` takes them, their smallest path MTU or 0, and measured rates."""

    tiers: tuple[frozenset[str], ...]
    mtu_bytes: int = 0
    rates: tuple[tuple[str, Rates], ...] = ()


class Hearing(NamedTuple):
    """Whether a pair's probes pass, as in ``Detector.is_heard``, and whether they report that the peer has no LAN."""

    is_heard: bool | None = None
    lacks_lan: bool = False


class ProviderDns(NamedTuple):
    """The uplink of the active provider, and the name servers that work through it."""

    interface: str
    servers: tuple[str, ...]


class Delegation(NamedTuple):
    """The IPv6 prefix of a provider, and the way to its router if there is one now."""

    prefix: str
    route: Uplink | None


class Ipv6Line(NamedTuple):
    """What the health checks say of a provider's IPv6. ``state`` is one of ``provider_health.py``.

    Args:
        is_in_reserve: whether break-out does not use the line, whatever its IPv6 does.
        is_held: whether it has only just recovered.
        is_lost: whether it has been down for so long that open connections move.
    """

    state: str
    is_in_reserve: bool
    is_held: bool
    is_lost: bool


@dataclass(slots=True)
class GatewayState:
    """The spec, and what each part offers to the others. The comments name who writes a field."""

    # The gateway. ``is_new``: this pass has a new spec or prefix, or the gateway has just become active or standby.
    described: Mapping[int, AskedPair] = field(default_factory=dict)
    settings: GatewaySettings = field(default_factory=GatewaySettings)
    is_new: bool = False
    # Any part may ask for a report after this pass, or for another pass; an urgent one skips the usual pause.
    has_news: bool = False
    is_urgent: bool = False
    pass_due: asyncio.Event = field(default_factory=asyncio.Event)
    # Each part with rules that protect the site: its name, for as long as they could not be installed.
    unprotected: set[str] = field(default_factory=set)
    # Each part, with ``set_findings``: faults of the whole site, which diagnostics reports.
    findings: Mapping["Part", Sequence[Result]] = field(default_factory=dict)
    # Standby.
    is_active: bool = True
    key_path: Path = Path()
    # Delegation: by uplink. It also puts the networks' addresses into ``settings``.
    delegations: Mapping[str, Delegation] = field(default_factory=dict)
    # Headquarters. ``asked`` is ``described`` with each remote prefix at the pair that shall carry it now.
    asked: Mapping[int, AskedPair] = field(default_factory=dict)
    is_headquarters_lost: bool = False
    # Pair that has an alternative -> since when its other site is lost, on the monotonic clock.
    lost_since_s: Mapping[int, float] = field(default_factory=dict)
    # Lists: the folder of each block list that the device has.
    lists: Mapping[str, Path] = field(default_factory=dict)
    # Zones: the current addresses of the hosts that are blocked by their MAC address.
    blocked_addresses: Sequence[str] = ()
    # Uplinks.
    uplinks: Uplinks = field(default_factory=Uplinks)
    # Tunnels. It also puts the resolved addresses into ``asked``.
    tunnels: Sequence[TunnelFacts] = ()
    unresolved_names: Callable[[], frozenset[str]] = frozenset
    # Links. ``pair_states`` takes the prober's lock; ``link_states`` is up to 0.25 s old and needs none.
    running: Sequence[PairSpec] = ()
    pair_states: Callable[[], Mapping[int, Mapping[str, Any]]] = dict
    hearing: Callable[[], Mapping[int, Hearing]] = dict
    link_states: dict[str, str] = field(default_factory=dict)
    round_trips_ms: Mapping[str, float] = field(default_factory=dict)
    # The probing thread changes these two in place: by link, and by the number of the pair.
    # Internet access adds the feedback of the uplinks without a tunnel, as that of ``SITE``.
    conditions: dict[str, LinkCondition] = field(default_factory=dict)
    feedback: dict[int, Feedback] = field(default_factory=dict)
    mapping: Callable[[int], Mapping[int, str]] = lambda number: {}
    report_soon: Callable[[], None] = lambda: None
    # Pair whose other end has just fallen silent -> the fast passes that are left.
    silent: Counter[str] = field(default_factory=Counter)
    # Direct tunnels: the uplink that carries them, if there are any.
    direct_uplink: str = ""
    # Reservations.
    grants: Callable[[], Mapping[int, Grant]] = dict
    set_health: Callable[[int, LinkHealth], None] = lambda number, health: None
    # Internet access: the uplinks that fail their health checks, and the mode in force; empty if unmanaged.
    down_providers: Callable[[], set[str]] = set
    provider_mtus: Callable[[], Mapping[str, int]] = dict
    ipv6_lines: Mapping[str, Ipv6Line] = field(default_factory=dict)
    internet_mode: str = ""
    provider_dns: ProviderDns | None = None
    # DNS name -> the nftables sets that the resolver adds its addresses to, as dnsmasq writes them.
    name_sets: Mapping[str, Sequence[str]] = field(default_factory=dict)
    # The TCP proxy.
    is_proxying: bool = False
    # QoS: the running pairs, with the addresses that their classes' DNS names have so far, and the links that they
    # avoid now. ``reshape`` applies the feedback of a pair to its queues, and returns at once.
    classified: Sequence[PairSpec] = ()
    own_classes: tuple[QueuedClass, ...] = ()
    reshape: Callable[[int], None] = lambda number: None

    @property
    def due(self) -> Mapping[int, AskedPair]:
        """What this gateway has to carry now: nothing while it is the standby."""
        return self.asked if self.is_active else {}

    @property
    def own_uplinks(self) -> Sequence[UplinkSpec]:
        """The gateway's uplinks, the preferred one first."""
        return own_uplinks(self.settings, self.specs_of(self.described))

    @property
    def policy(self) -> InternetPolicy | None:
        """The gateway's Internet policy; ``None`` is unmanaged."""
        return own_policy(self.settings, self.specs_of(self.asked))

    @property
    def shared_addresses(self) -> Sequence[tuple[str, str]]:
        """Interface and address of what moves to the site's other gateway."""
        return self.settings.standby.addresses if self.settings.standby else ()

    @property
    def shared_uplinks(self) -> dict[str, str]:
        """Uplink -> its first shared IPv4 address."""
        return {
            name: address.partition("/")[0]
            for name, address in reversed(self.shared_addresses)
            if name in self.uplinks.networks and ":" not in address
        }

    def rates_of(self, pair: PairSpec, link: GatewayLink) -> Rates:
        """Return what a link delivers: as measured, or else as configured."""
        return feedback_of(self.feedback.get(pair.number, {}), link).rates

    def set_findings(self, part: "Part", results: Sequence[Result]) -> None:
        """Replace a part's findings. Other threads read the mapping, so it is never changed in place."""
        self.findings = {**self.findings, part: results}

    def specs_of(self, asked: Mapping[int, AskedPair]) -> list[PairSpec]:
        """Return the specs of some pairs; of one without a valid spec, the one that it runs with."""
        specs = {pair.number: pair for pair in self.running if pair.number in asked}
        return list((specs | {number: item.spec for number, item in asked.items() if item.spec}).values())


class Part:
    """One feature of a gateway. Its methods run on the event loop, one at a time, and move blocking work to threads.

    Attributes:
        name: the field of the spec that its errors name.
        is_site_wide: the result of ``serves_site``, unless that depends on the spec.
        problems: why it does not work for some site pairs, by their number. Any thread may read it, so it is replaced
            and never changed.
    """

    name: ClassVar[str]
    is_site_wide: ClassVar[bool] = False

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        self.context, self.state = context, state
        self.problems: Mapping[int, InvalidInputError] = {}

    def sampler(self, kind: BatchKind) -> Callable[[Columns], None]:
        """Return the function that reports batches of a kind. Any thread may call it."""
        return lambda columns: self.context.sample(typed(kind, columns))

    async def tighten(self) -> None:
        """Close what a new spec closes, before an earlier part opens a way to it. Errors as of ``reconcile``."""

    async def reconcile(self) -> None:
        """Make the kernel match ``state``. Repeating it changes nothing.

        Raises:
            InvalidInputError: the device lacks something.
            OSError: a command or a netlink request failed.
        """
        raise NotImplementedError

    async def settle(self) -> None:
        """Wait, for a limited time, until ``problems`` covers what ``reconcile`` began in the background."""

    @contextlib.contextmanager
    def protecting(self) -> Iterator[None]:
        """Enclose the installation of rules without which forwarding must not be turned on."""
        self.state.unprotected.add(self.name)
        yield
        self.state.unprotected.discard(self.name)

    def users(self) -> Iterable[PairSpec]:
        """Return the site pairs that do not get what they ask for if ``reconcile`` fails."""
        return ()

    def serves_site(self) -> bool:
        """Whether an error counts although it has no ``users``."""
        return self.is_site_wide

    def report(self) -> Mapping[str, object]:
        """Return its entries of the gateway's state. Any thread may call it."""
        return {}

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return its facts about a packet's path, for ``apps/wan/diagnostics/portal/explain.py``. It must not block."""
        return {}

    async def withdraw(self) -> None:
        """Stop, and remove what it installed in this run of the agent or an earlier one. Errors as of ``reconcile``."""

    async def close(self) -> None:
        """Stop, and leave the kernel as it is."""
