"""Dials a branch's peers, and knows the state of each."""

import time
from collections.abc import Mapping
from dataclasses import dataclass
from math import inf
from pathlib import Path as FilePath
from typing import Final

from apps.wan.direct.agent import nat
from apps.wan.direct.agent.prober import DirectProber, Path
from apps.wan.direct.agent.tunnel import DirectInterface, DirectRoutes
from apps.wan.direct.engine.dialling import DIAL_UNTIL_S, SECOND_LEAD_S, Phase, phase_at
from apps.wan.direct.engine.path_watch import PathWatch
from apps.wan.formats.direct_spec import (
    CONNECTING,
    DIRECT,
    DIRECT_PORT,
    FAILED,
    NO_ANSWER,
    DirectPeer,
    DirectSpec,
    probe_address,
)
from apps.wan.formats.pair_spec import GatewayLink

# The headquarters is asked for the public endpoint this often: until it has answered, and then.
ASK_EVERY_S: Final = (2.0, 20.0)
HEARD_WITHIN_S: Final = 2.0


@dataclass(slots=True)
class _Call:
    path: Path
    started_s: float
    phase: Phase | None = None

    @property
    def state(self) -> str:
        if self.path.watch.is_usable:
            return DIRECT
        if self.path.watch.has_worked:
            return FAILED
        return CONNECTING if time.monotonic() < self.started_s + DIAL_UNTIL_S else NO_ANSWER


class Calls:
    """Its methods wait for commands, and run one at a time. Errors as of ``Part.reconcile``."""

    def __init__(self) -> None:
        self._interface, self._routes = DirectInterface(), DirectRoutes()
        self._prober: DirectProber | None = None
        self._calls: dict[int, _Call] = {}
        self._number, self._headquarters, self._asked_s = 0, "", -inf
        self.endpoint = nat.PublicEndpoint()

    def ensure(self, spec: DirectSpec, link: GatewayLink, key_path: FilePath) -> None:
        """Keep the tunnels of a spec on the line of a link."""
        if self._interface.ensure(spec, link, key_path) or spec.number != self._number:
            self.stop()
        self._number, self._headquarters = spec.number, link.tunnel.endpoint if link.tunnel else ""
        self._routes.ensure([f"{probe_address(spec.number)}/32", *spec.prefixes])
        if self._prober is None:
            self._prober = DirectProber(probe_address(spec.number), self._routes)
            self._prober.start()
        self._calls = {each.number: self._call(each) for each in spec.tunnels}
        self._prober.paths = {probe_address(number): each.path for number, each in self._calls.items()}

    def _call(self, peer: DirectPeer) -> _Call:
        """A new attempt leaves a working path alone: WireGuard follows a peer that moves."""
        call = self._calls.get(peer.number)
        known = call and call.path.peer
        if (
            call
            and known
            and known.identity == peer.identity
            and (known.attempt == peer.attempt or call.state == DIRECT)
        ):
            watch, call.path.peer = call.path.watch, peer
            watch.interval_s, watch.multiplier = peer.interval_ms / 1000, peer.multiplier
            return call
        return _Call(Path(peer, PathWatch(peer.interval_ms / 1000, peer.multiplier)), time.monotonic())

    def advance(self) -> None:
        """Take the steps that are due."""
        now_s = time.monotonic()
        if self._calls and now_s >= self._asked_s + ASK_EVERY_S[bool(self.endpoint.seen)]:
            self._asked_s = now_s
            self.endpoint.ask(self._headquarters)
        for call in self._calls.values():
            path, peer = call.path, call.path.peer
            if now_s < path.watch.heard_s + HEARD_WITHIN_S:
                call.started_s, call.phase, path.is_dialling = now_s - SECOND_LEAD_S, Phase.DIAL, True
            elif (
                phase := phase_at(now_s - call.started_s, is_first=self._number < peer.number)
            ) != call.phase:
                self._enter(call, phase)

    def _enter(self, call: _Call, phase: Phase) -> None:
        peer, call.path.is_dialling = call.path.peer, False
        if call.phase is not Phase.PRIME:
            self._interface.hang_up(peer)
        if phase is Phase.PRIME:
            nat.prime(peer.host, peer.port)
        elif phase is not Phase.PAUSE:
            self._interface.dial(peer, DIRECT_PORT if phase is Phase.DIAL_FORWARDED else peer.port)
            call.path.is_dialling = True
        call.phase = phase

    def states(self) -> Mapping[int, str]:
        """Return the state of each peer with a tunnel, by its number."""
        return {number: each.state for number, each in self._calls.items()}

    def stop(self) -> None:
        """End the probes, and send all traffic through the headquarters."""
        if self._prober:
            self._prober.stop()
        self._prober, self._calls, self._asked_s, self.endpoint = None, {}, -inf, nat.PublicEndpoint()
        self._routes.ensure(())

    def remove(self) -> None:
        """Also delete the interface."""
        self.stop()
        self._interface.remove()
