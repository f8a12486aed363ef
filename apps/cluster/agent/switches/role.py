"""Role ``cluster.switch``: carries out the routes between members of clusters, and passes over links that fail.

The kernel takes the first route whose link has a carrier, with nobody's help. One thread adds what kernels do not do: a
carrier lost soon after another change counts at once, not up to a second later, and links that lose packets with
their carrier on are known from probes. Both are moved behind all others until they have been clean for a while.
The same thread runs fallback routing, for failures that the static routes do not cover.
"""

import logging
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from apps.cluster.agent.switches.echo_socket import EchoSocket
from apps.cluster.agent.switches.fallback import Fallback
from apps.cluster.agent.switches.routes import (
    SwitchRoutes,
    change_routes,
    interfaces_now,
    pack_changes,
    read_routes,
    wanted_routes,
)
from apps.cluster.agent.switches.spec import ClusterRoutes, parse_switch_spec
from apps.cluster.engine.link_watch import INTERVAL_S, LinkWatch
from apps.cluster.engine.routes.values import SYSCTLS, RoutedPort
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.datapath.linux.realtime import use_realtime
from nfvportal.datapath.linux.sysctls import ensure_sysctl, read_sysctl

logger = logging.getLogger(__name__)
RECONCILE_EVERY_S: Final = 5.0
REPORT_CHANGES_EVERY_S: Final = 0.5
REPORT_EVERY_S: Final = 5.0
LOOKS_PER_PROBE: Final = 3  # carriers are looked at more often than probes are sent


@dataclass(slots=True)
class _Link:
    """A link that routes use, as it is probed and judged."""

    name: str
    number: int
    echo: EchoSocket
    watch: LinkWatch
    has_carrier: bool = True
    is_fit: bool = True


class Switch:
    """The role; see nfvportal.agent.role.Role."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._kernel = Netlink()
        self._clusters: tuple[ClusterRoutes, ...] = ()
        self._links: dict[RoutedPort, _Link] = {}
        # Interface -> what moves its link behind all others, and what moves it back; for these clusters and interfaces.
        self._moves: dict[str, tuple[list[bytes], list[bytes]]] = {}
        self._moves_for: object = None
        self._look_number = 0
        self._fallback = Fallback()
        self._detours = SwitchRoutes()
        self._reported: object = None
        self._reported_s = 0.0
        # Held while the thread or ``apply`` works, not while the thread waits.
        self._lock = threading.Lock()
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None
        # The kernel's settings as they were before us.
        self._settings_path = context.state_dir / "settings.json"

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Install the routes, and keep them.

        Raises:
            InvalidInputError: a field breaks its limit, or an interface does not exist.
        """
        clusters = parse_switch_spec(spec)
        missing = {
            port.interface for cluster in clusters for port in cluster.ports.values()
        } - interfaces_now().keys()
        if missing:
            raise InvalidInputError("ports", f"{', '.join(sorted(missing))} does not exist on this device")
        with self._lock:
            self._clusters = clusters
            self._reconcile()
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="cluster-switch", daemon=True)
            self._thread.start()

    def snapshot(self) -> Mapping[str, object]:
        """Return the protected clusters' numbers and the links that are passed over."""
        with self._lock:
            unfit = sorted(link.name for link in self._links.values() if not link.is_fit)
            return {"clusters": [cluster.number for cluster in self._clusters], "passed_over": unfit}

    async def withdraw(self) -> None:
        """Remove all routes and rules that we ever made, and give the kernel's settings back."""
        self._stop()
        self._clusters = ()
        self._reconcile()
        for setting, before in read_json(self._settings_path, {}).items():
            ensure_sysctl(f"net/ipv4/{setting}", before)
        self._settings_path.unlink(missing_ok=True)

    async def close(self) -> None:
        """Stop watching; the static routes stay. Detours go, because they would outlast the failure that they avoid."""
        self._stop()
        self._install_detours()
        self._kernel.close()

    def _stop(self) -> None:
        self._stopping.set()
        if self._thread is not None:
            self._thread.join()
        for link in self._links.values():
            link.echo.close()
        self._links = {}
        self._fallback.close()

    def _run(self) -> None:
        logger.info("monitoring links, real-time priority %s", use_realtime())
        next_s = reconcile_s = time.monotonic()
        report_s = next_s + REPORT_CHANGES_EVERY_S
        while not self._stopping.is_set():
            time.sleep(max(0.0, next_s - time.monotonic()))  # costs half of what waiting for the event does
            now_s = time.monotonic()
            next_s = max(next_s + INTERVAL_S / LOOKS_PER_PROBE, now_s)
            try:
                with self._lock:
                    self._look()
                    self._reroute()
                    if now_s >= report_s:
                        report_s = now_s + REPORT_CHANGES_EVERY_S
                        self._report(now_s)
                    if now_s >= reconcile_s:
                        reconcile_s = now_s + RECONCILE_EVERY_S
                        self._reconcile()
            except OSError as error:
                logger.warning("could not reconcile the routes: %s", error)

    def _look(self) -> None:
        """Judge every link, move routes when a judgement changed, and send the next probes when they are due.

        All that is sent was made ahead: comparing with the kernel takes milliseconds, in which nothing else would run.
        """
        changed = []
        for port, link in self._links.items():
            if self._judge(link):
                changed.append(link)
                away, back = self._moves[port.interface]
                change_routes(self._kernel, away if port.interface in self._unfit() else back)
        self._look_number += 1
        if self._look_number % LOOKS_PER_PROBE == 0:
            for link in self._links.values():
                link.watch.send(self._look_number, time.monotonic())
                link.echo.send(self._look_number)
        for link in changed:
            why = "" if link.is_fit else "loses packets" if link.has_carrier else "has no carrier"
            event = "cluster.link_readmitted" if link.is_fit else "cluster.link_avoided"
            self._context.emit(event, {"link": link.name, "why": why})

    def _reroute(self) -> None:
        """Run one round of fallback routing."""
        with_carrier = {port.interface for port, link in self._links.items() if link.has_carrier}
        if self._fallback.exchange(time.monotonic(), with_carrier - self._unfit(), with_carrier):
            self._install_detours()

    def _install_detours(self) -> None:
        before, self._detours = self._detours, SwitchRoutes(self._fallback.routes())
        change_routes(self._kernel, pack_changes(before, self._detours))

    def _report(self, now_s: float) -> None:
        """Send the state of fallback routing to the portal if it has changed or is due."""
        status = self._fallback.status()
        if status and (status != self._reported or now_s - self._reported_s >= REPORT_EVERY_S):
            self._reported, self._reported_s = status, now_s
            self._context.sample({"cluster": [*status], "fallback": [*status.values()]})

    def _judge(self, link: _Link) -> bool:
        """Take a link's answers and look at its carrier; return whether it became fit or unfit."""
        for number, rtt_s in link.echo.answers():
            link.watch.receive(number, rtt_s)
        link.has_carrier = self._kernel.has_carrier(link.number)
        was_fit, link.is_fit = link.is_fit, link.watch.is_fit(time.monotonic()) and link.has_carrier
        return link.is_fit != was_fit

    def _unfit(self) -> set[str]:
        """Return the interfaces with a link that is not fit."""
        return {port.interface for port, link in self._links.items() if not link.is_fit}

    def _reconcile(self) -> None:
        """Make the kernel hold our routes and settings, whatever others did to them; repeating changes nothing."""
        interfaces = interfaces_now()
        self._watch_links(interfaces)
        if self._moves_for != (self._clusters, interfaces):
            self._moves_for = self._clusters, interfaces
            self._moves = {
                port.interface: self._pack_moves(port.interface, interfaces) for port in self._links
            }
        wanted = wanted_routes(self._clusters, interfaces, self._unfit())
        self._fallback.configure(self._clusters, interfaces)
        self._detours = SwitchRoutes(self._fallback.routes())
        wanted.routes.update(self._detours.routes)
        change_routes(self._kernel, pack_changes(read_routes(self._kernel), wanted))
        if self._clusters:
            self._set_settings()

    def _pack_moves(self, interface: str, interfaces: Mapping[str, int]) -> tuple[list[bytes], list[bytes]]:
        """Return the messages that move a link behind all others, and those that move it back."""
        first, last = (wanted_routes(self._clusters, interfaces, unfit) for unfit in ((), (interface,)))
        return pack_changes(first, last), pack_changes(last, first)

    def _watch_links(self, interfaces: Mapping[str, int]) -> None:
        """Begin and end watching, so that it is what the routes use; an interface that was made anew begins anew."""
        wanted = {port: name for cluster in self._clusters for name, port in cluster.ports.items()}
        for port, link in list(self._links.items()):
            if port not in wanted or interfaces.get(port.interface) != link.number:
                self._links.pop(port).echo.close()
        for port in wanted.keys() - self._links.keys():
            if port.interface in interfaces:
                name, echo = wanted[port], EchoSocket(port.interface, port.next_hop)
                self._links[port] = _Link(name, interfaces[port.interface], echo, LinkWatch())

    def _set_settings(self) -> None:
        """Set what the kernel needs, and remember what was there before."""
        names = {"all", *(port.interface for port in self._links)}
        ours = {f"conf/{name}/{key}": value for name in names for key, value in SYSCTLS.items()}
        found = {}
        for setting, value in {"ip_forward": "1", **ours}.items():
            if (before := read_sysctl(f"net/ipv4/{setting}")) not in (value, ""):
                found[setting] = before
                ensure_sysctl(f"net/ipv4/{setting}", value)
        if found:
            replace_json(self._settings_path, {**found, **read_json(self._settings_path, {})})
