"""One end of the conversation that probes are: what to send, and what the peer's probes mean. No clock, no socket."""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field

from nfvportal.common.link_quality import LinkQuality
from nfvportal.common.probe_codec import (
    HEADER_BYTES,
    PROBE_BYTES,
    SIZES,
    Probe,
    ReplayGuard,
    decode_note,
    decode_probe,
    encode_note,
    encode_probe,
    link_id,
)

# For so long after a probe that counted, one of another start is no peer that has just begun.
UNPROVEN_INTERVALS = 5
# The largest size is tried once in so long, at least; the peer is told for a little longer that it came.
SIZE_EVERY_S, SIZE_EVERY_INTERVALS = 1.0, 100
SIZE_HEARD_TIMES = 1.2
# A probe that has waited out an interruption of this length tells nothing about the link's round-trip time.
INTERRUPTION_S = 1.0


@dataclass(frozen=True, slots=True)
class ProbeHeard:
    """A probe arrived.

    Args:
        link: its link.
        at_s: arrival on our clock.
        sent_s: departure on the peer's clock (any origin).
        echoed_s: departure, on our clock, of our newest probe that the peer has heard on this link; ``None``: of none
            since its start. A peer that has just restarted does not know yet what it does not hear.
        rx_down: links that the peer says it does not hear.
        seq: its number; grows by one per probe and link until the peer restarts.
        rtt_ms: round-trip time, when it echoes a probe of ours.
        is_avoided: whether the peer would rather not receive on this link: it hears us there, but much is lost.
        is_calm: whether seldom probes are enough for the peer on this link.
    """

    link: str
    at_s: float
    sent_s: float
    echoed_s: float | None
    rx_down: frozenset[str] = frozenset()
    seq: int = 0
    rtt_ms: float | None = None
    is_avoided: bool = False
    is_calm: bool = False


@dataclass(frozen=True, slots=True)
class UnprovenHeard:
    """A probe arrived whose sender has not shown that it hears us: a peer that starts, or that is deaf."""

    at_s: float


@dataclass(frozen=True, slots=True)
class LateHeard:
    """A probe arrived that later ones had overtaken: it was not lost."""

    link: str


@dataclass(frozen=True, slots=True)
class Start:
    """What makes one start of ours differ from all others; see ``probe_codec`` and ``ReplayGuard``.

    Args:
        boot_id: wall clock in ns.
        origin_ns: what our probes add to the clock; random.
        first_seq: number of the first probe; random below 2^16, so that it does not tell how long we run.
    """

    boot_id: int
    origin_ns: int
    first_seq: int


@dataclass(slots=True)
class _Link:
    """One link of the exchange.

    Args:
        heard_ns: departure of the probe that we echo next, on the peer's clock; it arrived at ``heard_s``.
        proven_s: arrival of the newest probe that counted.
        echoed_s: departure of our newest probe that the peer has heard here.
        sizes_s: number of a size -> when a probe of that size last arrived.
        told_class: number of the largest size that the peer says it heard lately.
        advanced_s: when ``echoed_s`` last grew; ``resumed_s``: when it last did so after an interruption.
    """

    id: int
    seq: int
    heard_ns: int | None = None
    heard_s: float = 0.0
    proven_s: float = 0.0
    echoed_s: float | None = None
    quality: LinkQuality = field(default_factory=LinkQuality)
    sizes_s: dict[int, float] = field(default_factory=dict)
    told_class: int = 0
    advanced_s: float = -math.inf
    resumed_s: float = -math.inf


class ProbeExchange:
    """Makes our probes and takes the peer's, on all links of a site pair.

    Args:
        key: shared by both ends.
        links: names; at most 32.
        interval_s: between two probes.
        start: this start.
        now_s: on the clock that all later times use.

    Attributes:
        lacks_lan: what our probes report; ``peer_lacks_lan``: what the peer's last one did.
        note: the peer's newest note, until the caller sets it to ``None``.

    Complexity: O(1) a probe, but for the names of links that are not heard.
    """

    def __init__(
        self, key: bytes, links: Sequence[str], interval_s: float, start: Start, now_s: float
    ) -> None:
        self.lacks_lan = self.peer_lacks_lan = False
        self.note: bytes | None = None
        self._noted = 0, 0  # start and departure of the newest note
        self._key = key
        self._names = sorted(links)
        self._patience_s = UNPROVEN_INTERVALS * interval_s
        self._size_heard_s = SIZE_HEARD_TIMES * max(SIZE_EVERY_S, SIZE_EVERY_INTERVALS * interval_s)
        self._start = start
        self._links = {name: _Link(link_id(name), start.first_seq) for name in self._names}
        self._guard = ReplayGuard(self._clock_ns(now_s))

    def send(
        self,
        name: str,
        now_s: float,
        rx_down: frozenset[str],
        avoided: frozenset[str] = frozenset(),
        calm: frozenset[str] = frozenset(),
    ) -> bytes:
        """Return the next probe of a link.

        Args:
            rx_down: links on which we do not hear the peer.
            avoided: links on which we hear it, but would rather not receive.
            calm: links on which seldom probes are enough.
        """
        link = self._links[name]
        held_us = int((now_s - link.heard_s) * 1e6) if link.heard_ns is not None else 0
        down = frozenset(index for index, other in enumerate(self._names) if other in rx_down)
        clock_ns = self._clock_ns(now_s)
        lately = (size for size, at_s in link.sizes_s.items() if now_s - at_s < self._size_heard_s)
        words = name in avoided, name in calm, max(lately, default=0), self.lacks_lan
        probe = Probe(self._start.boot_id, link.id, link.seq, clock_ns, link.heard_ns, held_us, down, *words)
        link.seq += 1
        return encode_probe(self._key, probe)

    def send_sized(self, name: str, now_s: float, size_bytes: int) -> bytes:
        """Return a probe that fills a packet; it only tells the peer that such packets arrive."""
        link = self._links[name]
        probe = Probe(self._start.boot_id, link.id, link.seq, self._clock_ns(now_s))
        return encode_probe(self._key, probe).ljust(size_bytes - HEADER_BYTES, b"\0")

    def send_note(self, name: str, now_s: float, note: bytes) -> bytes:
        """Return a datagram that brings the peer a note."""
        link = self._links[name]
        probe = Probe(self._start.boot_id, link.id, link.seq, self._clock_ns(now_s))
        return encode_note(self._key, probe, note)

    def told_class(self, name: str) -> int:
        """Return the number of the largest size of which the peer has heard one lately; 0: it does not say."""
        return self._links[name].told_class

    def receive(self, name: str, at_s: float, data: bytes) -> ProbeHeard | UnprovenHeard | LateHeard | None:
        """Return what a datagram tells the detector; ``None``: nothing, and ``refused`` counts why."""
        link = self._links[name]
        if len(data) > PROBE_BYTES:
            self._take_long(link, at_s, data)
            return None
        decoded = decode_probe(self._key, data)
        admitted = self._guard.admit(link.id, decoded, self._clock_ns(at_s))
        if isinstance(admitted, Probe):
            link.heard_ns, link.heard_s, link.proven_s = admitted.sent_ns, at_s, at_s
            return self._heard(name, link, admitted)
        if admitted.kind == "late":
            link.quality.add_late()
            return LateHeard(name)
        if (
            admitted.kind == "unproven"
            and isinstance(decoded, Probe)
            and at_s - link.proven_s > self._patience_s
        ):
            # Our echo lets a peer that starts prove itself. While another start is heard, this one is a recording.
            link.heard_ns, link.heard_s = decoded.sent_ns, at_s
            return UnprovenHeard(at_s)
        return None

    def echoed_s(self, name: str) -> float | None:
        """Return when our newest probe left of which we know that the peer has heard it on a link."""
        return self._links[name].echoed_s

    def quality(self, name: str) -> LinkQuality:
        """Return the collector of a link's quality."""
        return self._links[name].quality

    @property
    def refused(self) -> dict[str, int]:
        """How many datagrams were refused, by reason."""
        return {str(kind): count for kind, count in self._guard.refused.items()}

    def _take_long(self, link: _Link, at_s: float, data: bytes) -> None:
        probe = decode_probe(self._key, data[:PROBE_BYTES])
        if not (isinstance(probe, Probe) and self._guard.is_recent(link.id, probe)):
            return
        if (note := decode_note(self._key, data)) is None:
            link.sizes_s[sum(size <= len(data) + HEADER_BYTES for size in SIZES)] = at_s
        elif probe.boot_id != self._noted[0] or probe.sent_ns > self._noted[1]:
            self.note, self._noted = note, (probe.boot_id, probe.sent_ns)

    def _heard(self, name: str, link: _Link, probe: Probe) -> ProbeHeard:
        rtt_ms = echoed_s = counted_ms = None
        if self._guard.is_ours(probe.echo_sent_ns, self._clock_ns(link.heard_s)):
            echoed_s = ((probe.echo_sent_ns or 0) - self._start.origin_ns) / 1e9
            rtt_ms = (link.heard_s - echoed_s) * 1e3 - probe.echo_held_us / 1e3
            if link.heard_s - link.advanced_s > INTERRUPTION_S:
                link.resumed_s = link.heard_s
            if echoed_s != link.echoed_s:
                link.echoed_s, link.advanced_s = echoed_s, link.heard_s
            has_waited = echoed_s < link.resumed_s and rtt_ms > 1e3 * INTERRUPTION_S
            counted_ms = None if has_waited else rtt_ms
        link.quality.add(probe.seq, link.heard_s, counted_ms, probe.boot_id)
        link.told_class, self.peer_lacks_lan = probe.heard_class, probe.lacks_lan
        unheard = frozenset(self._names[index] for index in probe.rx_down if index < len(self._names))
        wishes = probe.is_avoided, probe.is_calm
        return ProbeHeard(
            name, link.heard_s, probe.sent_ns / 1e9, echoed_s, unheard, probe.seq, rtt_ms, *wishes
        )

    def _clock_ns(self, now_s: float) -> int:
        """Return our clock as probes tell it."""
        return int(now_s * 1e9) + self._start.origin_ns
