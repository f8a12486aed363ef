"""The context of a gateway's parts. They report every sample, and it decides what the portal gets.

| samples of | while watched | otherwise |
|---|---|---|
| links | all, and a summary a minute | that summary, changes of state, and all samples around an incident |
| uplinks without a tunnel | all, and a summary a minute | that summary |
| measured rates | all | the last of each minute |
| traffic classes | all rates, and the volumes once a minute | those volumes |
| the TCP proxy | all | none |
| usage | all | a sum every five minutes |
| DHCP leases | changes | changes |
| hosts | new ones, and the others hourly | the same |
| hits of zone rules | all | a sum every five minutes |
| denied connections and blocked names | at a limited rate | the same, once a minute |
| anything else | all | all |

A site pair is watched under a lease, or by its setting. Its links are also watched while it has a reservation.
The gateway's load is summarised once a minute. Volumes are repeated until the portal acknowledges them: the connection
to the portal may run over a link that has just failed.
"""

import asyncio
import math
import random
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from apps.wan.formats.batches import BatchKind, kind_of, typed
from apps.wan.formats.gateway_spec import SITE_LEASE, GatewaySettings
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.history.agent.firewall import FirewallRecorder
from apps.wan.history.agent.links import LinkRecorder, StateReports, UplinkRecorder, minute_of
from apps.wan.history.agent.load import LoadRecorder
from apps.wan.history.agent.site import DhcpReports, HostReports, UsageRecorder
from apps.wan.shared.agent.rows import Row, batches_of
from nfvportal.agent.role import RoleContext, SummarisingContext

# Gateways send their summaries within this time after the full minute, each at its own moment.
SPREAD_S: Final = 20.0
INCIDENT_EVERY_S: Final = 2.0
# A portal without summaries does not know these.
SUMMARIES_ONLY: Final = frozenset(
    {BatchKind.UPLINKS, BatchKind.RATES, BatchKind.HOSTS, BatchKind.HITS, BatchKind.DENIED, BatchKind.BLOCKED}
)


class Reporter:
    """A ``RoleContext``. Any thread may call ``sample``.

    Args:
        is_active: false while the gateway is a standby, whose load is not the site's.
    """

    def __init__(self, context: RoleContext, is_active: Callable[[], bool] = lambda: True) -> None:
        self._is_active = is_active
        self.device, self.role, self.state_dir = context.device, context.role, context.state_dir
        self._context = context
        self._telemetry = context.telemetry if isinstance(context, SummarisingContext) else None
        self._lock = threading.Lock()
        self._pair_of: dict[str, PairSpec] = {}  # by link
        self._always_watched: set[str] = set()
        self._links: defaultdict[str, LinkRecorder] = defaultdict(LinkRecorder)
        self._states: defaultdict[str, StateReports] = defaultdict(StateReports)
        self._usage, self._dhcp = UsageRecorder(), DhcpReports()
        self._hosts, self._firewall, self._load = HostReports(), FirewallRecorder(), LoadRecorder()
        # Apart, so that advertising does not use up the firewall's share.
        self._names = FirewallRecorder(("source", "website"))
        self._slowest_bps = math.inf
        self._volumes: Counter[tuple[str, str]] = Counter()  # by link and class
        self._newest: dict[BatchKind, list[Row]] = {}  # what a page that opens needs first
        self._rates: dict[str, Row] = {}  # by link, until they are sent
        self._incident_due_s = 0.0
        self._delay_s = random.uniform(1, SPREAD_S)  # noqa: S311  # spreads load
        self._timer: asyncio.TimerHandle | None = None
        self._uplinks: defaultdict[str, UplinkRecorder] = defaultdict(UplinkRecorder)
        self._kinds: dict[str, Callable[[list[Row]], None]] = {
            BatchKind.LINKS: self._take_links,
            BatchKind.UPLINKS: self._take_uplinks,
            BatchKind.RATES: self._take_rates,
            BatchKind.CLASSES: self._take_classes,
            BatchKind.PROXY: self._take_proxy,
            BatchKind.USAGE: self._take_usage,
            BatchKind.LEASES: self._take_dhcp,
            BatchKind.HOSTS: self._take_hosts,
            BatchKind.HITS: partial(self._take_firewall, self._firewall.add_hits),
            BatchKind.DENIED: partial(self._take_firewall, self._firewall.add_denied),
            BatchKind.BLOCKED: partial(self._take_firewall, self._names.add_denied),
        }

    def configure(self, pairs: Sequence[PairSpec], settings: GatewaySettings) -> None:
        """Follow a new spec, and start the summaries. Call it on the event loop."""
        with self._lock:
            self._pair_of = {link.name: pair for pair in pairs for link in pair.links}
            fast = [pair for pair in pairs if pair.has_fast_samples]
            self._always_watched = {pair.name for pair in fast} | {
                SITE_LEASE for pair in fast if pair.side == "a"
            }
            for name in self._states.keys() - self._pair_of.keys():
                del self._states[name]
                self._links.pop(name, None)
            own = (link.rate_from("a") for pair in pairs if pair.side == "a" for link in pair.links)
            lines = (each.rates.up_bps for each in settings.uplinks)
            self._slowest_bps = min((*own, *lines), default=math.inf)
            if not settings.lan.counts_usage:
                self._usage, self._hosts = UsageRecorder(), HostReports()
                self._firewall.forget_denied()
                self._names.forget_denied()
        if self._telemetry and self._timer is None:
            self._telemetry.on_lease[self.role] = self._catch_up
            self._each_minute()

    def close(self) -> None:
        """Stop, and summarise the unfinished minute."""
        if self._timer:
            self._timer.cancel()
            self._timer = None
            self.summarise(is_last=True)

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        """Pass on an event."""
        self._context.emit(event, data, at_s)

    def sample(self, columns: Mapping[str, Sequence[object]]) -> None:
        """Take a batch of samples."""
        take = self._kinds.get(kind := kind_of(columns))
        if take is None or not self._is_summarising:
            if kind not in SUMMARIES_ONLY:
                self._context.sample(columns)
            return
        columns = {name: values for name, values in columns.items() if name != "kind"}
        with self._lock:
            take([dict(zip(columns, values, strict=True)) for values in zip(*columns.values(), strict=True)])

    def summarise(self, *, is_last: bool = False) -> None:
        """Queue the summaries that are due."""
        at_s = time.time()
        with self._lock:
            current = None if is_last else minute_of(at_s)
            minutes = [row for link in self._links.values() for row in link.take_summaries(current)]
            volumes = [
                {"at_s": int(at_s), "link": link, "name": name, "sent_bytes": sent_bytes}
                for (link, name), sent_bytes in (+self._volumes).items()
            ]
            self._volumes.clear()
            is_sparing = self._telemetry is not None and self._telemetry.is_sparing
            is_usage_due = is_last or self._usage.is_due(is_sparing=is_sparing)
            usage = self._usage.take(keep_count=0 if is_last else 1) if is_usage_due else []
            load = self._load.take_load(minute_of(at_s))
            busiest = self._load.take_busiest(minute_of(at_s), self._slowest_bps)
            uplinks = [row for each in self._uplinks.values() for row in each.take_summaries(current)]
            self._keep(
                {
                    BatchKind.LINK_MINUTES: minutes,
                    BatchKind.UPLINK_MINUTES: uplinks,
                    BatchKind.RATES: [self._rates.pop(name) for name in list(self._rates)],
                    BatchKind.VOLUMES: volumes,
                    BatchKind.USAGE: usage,
                    BatchKind.LOAD: load if self._is_summarising and self._is_active() else [],
                    BatchKind.BUSIEST: busiest,
                    **self._firewall_rows(is_last),
                }
            )

    def _firewall_rows(self, is_urgent: bool) -> dict[BatchKind, list[Row]]:
        now_s = time.monotonic()
        return {
            BatchKind.HITS: self._firewall.take_hits(now_s, is_urgent=is_urgent),
            BatchKind.DENIED: self._firewall.take_denied(now_s),
            BatchKind.BLOCKED: self._names.take_denied(now_s),
        }

    @property
    def _is_summarising(self) -> bool:
        return self._telemetry is not None and self._telemetry.has_summaries

    def _each_minute(self) -> None:
        wait_s = 1 + (self._delay_s - time.time() - 1) % 60
        self._timer = asyncio.get_running_loop().call_later(wait_s, self._each_minute)
        self.summarise()

    def _watched(self) -> set[str]:
        assert self._telemetry is not None
        leased = self._telemetry.leased(self.role)
        own = {self._pair_of[name].name for name in self._links} if SITE_LEASE in leased else set()
        return self._always_watched | leased | own

    def _catch_up(self) -> None:
        """Send what was held back of the objects that are watched now."""
        with self._lock:
            watched = self._watched()
            links = (link for name, link in self._links.items() if self._pair_of[name].name in watched)
            self._send(BatchKind.LINKS, (row for link in links for row in link.take_unsent()))
            for kind, rows in self._newest.items():
                self._send(kind, (row for row in rows if row["pair"] in watched))
            self._take_rates([])
            self._take_usage([])
            self._take_firewall(self._firewall.add_hits, [])

    def _take_links(self, rows: list[Row]) -> None:
        now_s, watched = time.monotonic(), self._watched()
        fast, states = [], []
        for row in rows:
            if (pair := self._pair_of.get(name := row["link"])) is None:
                continue
            if self._states[name].is_due(row["state"], now_s):
                states.append({"at_s": row["at_s"], "link": name, "new_state": row["state"]})
            if pair.side == "a":  # the headquarters measures the same links
                self._links[name].add(row, now_s, pair.rtt_limits_ms, pair.loss_limits)
                if pair.name in watched or pair.reservations:
                    fast += self._links[name].take_unsent()
        self._send(BatchKind.LINKS, fast)
        self._send(BatchKind.LINK_STATES, states)
        if now_s >= self._incident_due_s and any(link.has_incident(now_s) for link in self._links.values()):
            self._incident_due_s = now_s + INCIDENT_EVERY_S
            # They must be acknowledged, because the connection to the portal may run over the link that failed.
            unsent = [row for link in self._links.values() for row in link.take_unsent()]
            self._keep({BatchKind.LINKS: unsent})

    def _take_uplinks(self, rows: list[Row]) -> None:
        for row in rows:
            self._uplinks[row["uplink"]].add(row)
        if SITE_LEASE in self._watched():
            self._send(BatchKind.UPLINKS, rows)

    def _take_rates(self, rows: list[Row]) -> None:
        self._rates |= {row["link"]: row for row in rows}
        watched = self._watched()
        names = [
            name for name in self._rates if name in self._pair_of and self._pair_of[name].name in watched
        ]
        self._keep({BatchKind.RATES: [self._rates.pop(name) for name in names]})

    def _take_classes(self, rows: list[Row]) -> None:
        watched = self._watched()
        self._newest[BatchKind.CLASSES] = [row | {"sent_bytes": 0} for row in rows]
        self._send(
            BatchKind.CLASSES, (row for row in self._newest[BatchKind.CLASSES] if row["pair"] in watched)
        )
        for row in rows:
            self._load.add_drops(row)
            self._volumes[row["link"], row["name"]] += row["sent_bytes"]

    def _take_proxy(self, rows: list[Row]) -> None:
        self._newest[BatchKind.PROXY], watched = rows, self._watched()
        self._send(BatchKind.PROXY, (row for row in rows if row["pair"] in watched))

    def _take_usage(self, rows: list[Row]) -> None:
        self._usage.rows += rows
        for row in rows:
            self._load.add_usage(row)
        if SITE_LEASE in self._watched():
            self._keep({BatchKind.USAGE: self._usage.take(keep_count=1)})
            self._keep({BatchKind.USAGE: self._usage.take()})

    def _take_dhcp(self, rows: list[Row]) -> None:
        self._keep({BatchKind.LEASES: [row for row in rows if self._dhcp.is_due(row)]})

    def _take_hosts(self, rows: list[Row]) -> None:
        self._keep({BatchKind.HOSTS: self._hosts.due(rows, time.time())})

    def _take_firewall(self, add: Callable[[list[Row]], None], rows: list[Row]) -> None:
        add(rows)
        if SITE_LEASE in self._watched():
            self._keep(self._firewall_rows(is_urgent=True))

    def _send(self, kind: BatchKind, rows: Iterable[Row]) -> None:
        for columns in batches_of(list(rows)):
            self._context.sample(typed(kind, columns))

    def _keep(self, rows: Mapping[BatchKind, Sequence[Row]]) -> None:
        batches = [typed(kind, columns) for kind, own in rows.items() for columns in batches_of(own)]
        if self._telemetry and batches:
            self._telemetry.spool.add(self.role, batches)
