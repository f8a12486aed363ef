"""One site pair of a gateway: probes its links, judges them, moves its virtual subnets. Touches no other pair."""

import logging
import secrets
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from apps.wan.formats.link_feedback import Feedback, feedback_of, with_avoided
from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.pairs.agent.links.arrival_history import ArrivalHistory
from apps.wan.pairs.agent.links.carried_data import CarriedData
from apps.wan.pairs.agent.links.feedback import PairFeedback
from apps.wan.pairs.agent.links.replayer import Replayer
from apps.wan.pairs.agent.links.rerouter import Rerouter
from apps.wan.pairs.engine.bulk_sending import NO_BULK, Bulk, BulkSending
from apps.wan.pairs.engine.detector import Action as DetectorAction
from apps.wan.pairs.engine.detector import DataReceived, Detector, LinkDown, LinkUp
from apps.wan.pairs.engine.hearing import AllSilent, HearingAgain
from apps.wan.pairs.engine.hedging import Hedge, hedged_links, plan_hedges
from apps.wan.pairs.engine.map_planner import Move, Usable, plan_pair
from apps.wan.pairs.engine.path_mtu import PathMtu
from apps.wan.shared.agent.detours import class_detours
from apps.wan.shared.agent.part import Hearing, LinkHealth
from apps.wan.uplinks.engine.link_condition import LinkCondition
from nfvportal.agent.probe_socket import ProbeSocket
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.probe_exchange import ProbeExchange, ProbeHeard, Start

logger = logging.getLogger(__name__)
SAMPLE_EVERY_S = 0.25
# A window shorter than so many probes says nothing about loss.
SAMPLE_INTERVALS = 10
# Of an idle link, which is probed seldom, one says less rather than nothing for long.
IDLE_INTERVALS = 2
ORIGIN_BITS = 60
HEDGE_EVERY_S = 1.0


@dataclass(frozen=True, slots=True)
class Surface:
    """What a pair does to the world outside.

    Args:
        rerouter: carries out the map.
        emit: reports an event (type, data, at).
        replayer: sends again what was under way on a failed link, or is overdue on a pausing one.
        tell_state: asks for the event with the gateway's whole state.
        data: what interfaces have carried.
        arrivals: tells what arrived around a failure.
        set_health: moves the reservations of a pair, by its number.
        line_bytes, conditions: see ``PairFeedback``.
        set_feedback: takes a pair's feedback, at the start and when it changes.
    """

    rerouter: Rerouter
    emit: Callable[[str, Mapping[str, object], float], None]
    replayer: Replayer
    tell_state: Callable[[], None]
    data: CarriedData
    arrivals: ArrivalHistory
    set_health: Callable[[int, LinkHealth], None]
    line_bytes: Callable[[GatewayLink], tuple[int, int] | None]
    conditions: Mapping[str, LinkCondition]
    set_feedback: Callable[[PairSpec, Feedback], None]


@dataclass(slots=True)
class _LinkIo:
    """A link's socket, or what the device lacks for it, and when its quality was last told."""

    link: GatewayLink
    sampled_s: float
    way: PathMtu
    sending: BulkSending = field(default_factory=BulkSending)
    receiving: BulkSending = field(default_factory=BulkSending)
    socket: ProbeSocket | None = None
    problem: InvalidInputError | None = None


@dataclass(frozen=True, slots=True)
class QualityWindow:
    """One sampling window as the role reports it."""

    pair: PairSpec
    link: GatewayLink
    state: str
    rtt_ms: float | None
    jitter_ms: float | None
    loss_ratio: float | None
    gap_ms_max: float | None
    interval_s: float


class SitePair:
    """Lives by its turns: ``turn`` at ``wake_s``, and whenever something arrives. Not thread-safe.

    Args:
        spec: links, keys, limits.
        surface: what it acts on.
    """

    def __init__(self, spec: PairSpec, surface: Surface) -> None:
        self.spec = spec
        self._surface = surface
        now_s = time.monotonic()
        self._interval_s = spec.detector.interval_ms / 1000
        self._links = {
            link.name: _LinkIo(link, now_s, PathMtu(self._interval_s))
            for link in sorted(spec.links, key=lambda link: link.name)
        }
        self._names = list(self._links)
        rates_bps = {
            link.name: float(link.rate_from("b" if spec.side == "a" else "a")) for link in spec.links
        }
        idle_s = {link.name: link.idle_s for link in spec.links}
        self._detector = Detector(self._names, spec.detector, now_s, rates_bps, idle_s)
        self.habits = self._detector.habits
        start = Start(time.time_ns(), secrets.randbits(ORIGIN_BITS), secrets.randbits(16))
        self._exchange = ProbeExchange(spec.probe_key, self._names, self._interval_s, start, now_s)
        self._feedback = PairFeedback(spec, surface.line_bytes, surface.conditions)
        self._published: Feedback | None = None
        self._has_worked: set[str] = set()
        self._is_settled = False
        self._bulk = NO_BULK
        # Links whose subflows sit out every pause, since copies carry their data; the hedges; when last looked at.
        self._staying: frozenset[str] = frozenset()
        self._hedges: Mapping[tuple[int, str], Hedge[str]] | None = None
        self._hedged_s = now_s
        # What usable links were when the map was last planned; link -> when its traffic left, and which.
        self._riding = self._usable()
        self._mtu_bytes = 0
        self._health: LinkHealth | None = None
        # Subnets that were reported away from home, and whose return therefore needs a report too.
        self._reported_away: set[int] = set()
        self._left: dict[str, tuple[float, tuple[Move, ...]]] = {}
        self._lost: frozenset[str] = frozenset()
        self._sample_s = max(SAMPLE_EVERY_S, SAMPLE_INTERVALS * self._interval_s)
        self._next_send_s = self.wake_s = now_s

    def open(self, interfaces: Mapping[str, int]) -> list[ProbeSocket]:
        """Open what is not open, and anew what was bound to an interface that is gone; return the new sockets.

        Args:
            interfaces: name -> number of those that exist.
        """
        opened = []
        for link in self._links.values():
            if link.socket is not None and link.socket.interface_number != interfaces.get(
                link.link.interface
            ):
                link.socket.close()
                link.socket = None
            if link.socket is None:
                try:
                    link.socket = ProbeSocket(link.link, self.spec.probe_port)
                    link.problem = None
                    opened.append(link.socket)
                except InvalidInputError as error:
                    at = self.spec.links.index(link.link)
                    link.problem = InvalidInputError(f"links[{at}].{error.field}", error.limit)
        return opened

    def close(self) -> None:
        """Close all sockets."""
        for link in self._links.values():
            if link.socket is not None:
                link.socket.close()
                link.socket = None

    @property
    def sockets(self) -> list[ProbeSocket]:
        """The open sockets."""
        return [link.socket for link in self._links.values() if link.socket is not None]

    @property
    def problems(self) -> list[InvalidInputError]:
        """What the device lacks for some links, in words."""
        return [link.problem for link in self._links.values() if link.problem is not None]

    @property
    def hearing(self) -> Hearing:
        """What the peer's probes show."""
        return Hearing(self._detector.is_heard, self._exchange.peer_lacks_lan)

    def update(self, spec: PairSpec) -> None:
        """Take over a spec with the same links and probes but other maps or routes."""
        self.spec, self._hedges, self._published = spec, None, None
        self._feedback.update(spec)
        self._left = {
            name: (left_s, tuple(move for move in moves if move.index in spec.subnets))
            for name, (left_s, moves) in self._left.items()
        }
        if self._mtu_bytes:
            self._surface.rerouter.limit(spec.number, self._mtu_bytes)
        if self._is_settled and self._replan():
            self._surface.tell_state()

    def turn(self, now_s: float) -> None:
        """Send when it is time, take what has arrived, judge, and say when to come again."""
        if now_s >= self._next_send_s:
            self._send(now_s)
            # After a pause of our own, missed probes are not made up for.
            self._next_send_s = max(self._next_send_s + self._interval_s, now_s + self._interval_s / 2)
        # All that has arrived counts before silence is judged: a pause of ours is not the link's. Hence the time of
        # judgement is taken first: a pause between two sockets would make the one read earlier look silent.
        judged_s = time.monotonic()
        actions: list[DetectorAction] = []
        for name, link in self._links.items():
            if link.socket is not None:
                actions.extend(self._receive(name, link.socket))
        for name in self._detector.late(judged_s):
            self._look(self._links[name], judged_s)
        actions.extend(self._detector.tick(judged_s))
        if (self._bulk.sent or self._hedges) and judged_s - self._hedged_s >= HEDGE_EVERY_S:
            self._hedged_s = judged_s
            self._hedge()
        is_failure = any(isinstance(action, LinkDown) for action in actions)
        moves = self._ride() if self._is_settled or is_failure else ()
        self._share_feedback(judged_s)
        if self.spec.reservations:
            self._update_health()
        self._act(actions, moves)
        if moves and not actions:
            self._report_moves(moves)
        self._settle()
        self.wake_s = min(self._next_send_s, self._detector.next_deadline_s(judged_s) + 1e-4)

    def _share_feedback(self, now_s: float) -> None:
        feedback = self._feedback
        if self.spec.side == "b":
            feedback.receive(self._exchange.note, now_s)
            self._exchange.note = None
        elif note := feedback.measure(now_s):
            # Over all links: the one that it is about may have a long queue.
            idle = self._detector.idle
            for name, link in self._links.items():
                if link.socket is not None and (name not in idle or len(idle) == len(self._links)):
                    self._send_one(link.socket, self._exchange.send_note(name, now_s, note))
        if feedback.current != self._published:
            self._published = feedback.current
            self._surface.set_feedback(self.spec, feedback.current)

    def _report_moves(self, moves: tuple[Move, ...]) -> None:
        """Report moves for a pause, which no event names. Those of multipath subnets are too frequent to report all."""
        returned = {move.index for move in moves if move.to_link == self.spec.home.get(move.index)}
        if returned & self._reported_away or any(move.index in self.spec.single_path for move in moves):
            self._reported_away -= returned
            self._surface.tell_state()

    def _update_health(self) -> None:
        """Rank the links for reservations. These return right after a stall: elsewhere they displace others."""
        detector = self._detector
        heard = frozenset(self._names) - detector.silent - detector.unknown
        good = (detector.usable(is_multipath=False) | detector.pausing) & heard
        rates = tuple((name, each.rates) for name, each in self._feedback.current.items())
        health = LinkHealth((good - self.spec.drained, good, heard, detector.up), self._mtu_bytes, rates)
        if health != self._health:
            self._health = health
            self._surface.set_health(self.spec.number, health)

    def _look(self, link: _LinkIo, now_s: float) -> None:
        """Tell the detector what a link's interface has carried; a headquarters' is shared by all branches."""
        counts = (
            self._surface.data.bytes_of(link.socket.interface_number) if link.socket is not None else None
        )
        if counts is not None:
            received, sent = counts
            seen = DataReceived(link.link.name, now_s, received, sent if self.spec.side == "a" else None)
            self._detector.step(seen, now_s)
            name, (out, back) = {link.link.name}, self._bulk
            self._bulk = Bulk(
                out | name if link.sending.look(now_s, received, sent) else out - name,
                back | name if link.receiving.look(now_s, sent, received) else back - name,
            )

    def _send(self, now_s: float) -> None:
        detector = self._detector
        self._exchange.lacks_lan = self.spec.lacks_lan
        due = detector.to_probe(now_s)
        told = detector.rx_down, detector.avoided, detector.calm
        for name, link in self._links.items():
            if link.socket is not None and name in due:
                self._send_one(link.socket, self._exchange.send(name, time.monotonic(), *told))
                if link.way.is_due(now_s, self._exchange.told_class(name)) and name not in detector.idle:
                    self._measure(name, link, link.socket, now_s)

    def _send_one(self, opened: ProbeSocket, data: bytes) -> None:
        opened.send(data)
        self._surface.data.add_sent(opened.interface_number, len(data))

    def _measure(self, name: str, link: _LinkIo, opened: ProbeSocket, now_s: float) -> None:
        """Find out how large packets may be on a link, and let none leave that is larger than any link takes."""
        before = link.way.limit_bytes
        for size_bytes in link.way.due(now_s, opened.mtu_bytes(), self._exchange.told_class(name)):
            self._send_one(opened, self._exchange.send_sized(name, time.monotonic(), size_bytes))
        if link.way.limit_bytes != before:
            logger.info(
                "%s: path MTU of %s is %s", self.spec.name, name, link.way.limit_bytes or "unrestricted"
            )
            limits = [each.way.limit_bytes for each in self._links.values() if each.way.limit_bytes]
            self._mtu_bytes = min(limits, default=0)
            self._surface.rerouter.limit(self.spec.number, self._mtu_bytes)
            self._surface.tell_state()

    def _receive(self, name: str, socket: ProbeSocket) -> Iterator[DetectorAction]:
        for at_s, data in socket.drain():
            self._surface.data.add_received(socket.interface_number, len(data))
            event = self._exchange.receive(name, at_s, data)
            if isinstance(event, ProbeHeard):
                self._feedback.hear(event)
            if event is not None:
                yield from self._detector.step(event, time.monotonic())

    def _ride(self) -> tuple[Move, ...]:
        """Move subnets whose traffic is better off elsewhere now; what was under way on lost links is sent again."""
        before, lost = self._riding, self._detector.lost
        if self._usable() == before and lost == self._lost:
            return ()
        moves = self._replan() if self._usable() != before else ()
        acted_s, mapping = time.monotonic(), self._surface.rerouter.mapping(self.spec.number)
        for name in self._names:
            if name in self._riding.multipath & self._riding.single_path:
                self._left.pop(name, None)
            else:
                left_s, earlier = self._left.get(name, (acted_s, ()))
                newest = {move.index: move for move in (*earlier, *moves) if move.from_link == name}
                own = tuple(move for move in newest.values() if mapping.get(move.index) != name)
                self._left[name] = (
                    acted_s if name in before.multipath - self._riding.multipath else left_s,
                    own,
                )
                echoed_s = self._exchange.echoed_s(name)
                if name in lost - self._lost and own and echoed_s is not None:
                    self._surface.replayer.replay(self.spec, name, own, _epoch(echoed_s))
        self._lost = lost
        return moves

    def _act(self, actions: Sequence[DetectorAction], moves: tuple[Move, ...]) -> None:
        """Tell what happened."""
        for action in actions:
            if isinstance(action, LinkDown):
                self._link_down(action)
            elif isinstance(action, LinkUp):
                self._link_up(action, moves)
            elif isinstance(action, AllSilent):
                data = {
                    "links": self._names,
                    "since_s": _epoch(action.since_s),
                    "direction": action.direction,
                }
                self._emit("wan.all_silent", data, time.time())
                self._surface.tell_state()
            elif isinstance(action, HearingAgain):
                self._emit("wan.hearing_again", {"direction": action.direction}, _epoch(action.at_s))
                self._surface.tell_state()

    def _emit(self, event: str, data: Mapping[str, object], at_s: float) -> None:
        self._surface.emit(event, {"pair": self.spec.name, **data}, at_s)

    def _link_down(self, action: LinkDown) -> None:
        """Tell of a failure. Its traffic may have left long before it was sure that this is no pause."""
        left_s, moves = self._left.get(action.link, (action.detected_s, ()))
        acted_s = max(left_s, action.detected_s)  # who had left before for another reason need not act
        heard_s = action.last_heard_s if action.last_heard_s is not None else action.detected_s
        interfaces = [opened.interface_number for opened in self.sockets]
        self._surface.arrivals.ask(action.link, interfaces, heard_s)
        self._emit(
            "wan.link_failed",
            {
                "link": action.link,
                "direction": action.direction,
                "last_heard_at_s": _epoch(heard_s),
                "detected_at_s": _epoch(action.detected_s),
                "acted_at_s": _epoch(acted_s),
                "detection_ms": round((action.detected_s - heard_s) * 1000, 3),
                "action_ms": round((acted_s - action.detected_s) * 1000, 3),
                "flap_count": action.flap_count,
                "has_worked": action.link in self._has_worked,
                **self._map_facts(moves),
            },
            _epoch(action.detected_s),
        )

    def _link_up(self, action: LinkUp, moves: tuple[Move, ...]) -> None:
        self._has_worked.add(action.link)
        if not self._is_settled:
            return  # the first sign of life after our start is no news; see _settle
        self._emit(
            "wan.link_restored",
            {
                "link": action.link,
                "up_at_s": _epoch(action.at_s),
                "down_s": round(action.down_s, 3),
                "hold_down_s": action.hold_down_s,
                **self._map_facts(moves),
            },
            _epoch(action.at_s),
        )

    def _settle(self) -> None:
        """Once every link is known after the start, follow the map and tell the whole state."""
        if not self._is_settled and not self._detector.unknown:
            self._is_settled = True
            moves = self._replan()
            self._surface.tell_state()
            logger.info("%s: all links known, moved %d virtual subnets", self.spec.name, len(moves))

    def _usable(self) -> Usable:
        detector = self._detector
        pausing = detector.pausing
        multipath = detector.usable(is_multipath=True, bulk=self._bulk)
        if self._staying:  # what has left a link does not return only to stay there
            multipath |= self._staying & pausing & self._riding.multipath
        usable = Usable(multipath, detector.usable(is_multipath=False), pausing, detector.silent)
        return usable.without(self.spec.drained)

    def _replan(self) -> tuple[Move, ...]:
        """Move the subnets that must move, each by what its traffic can bear."""
        spec = self.spec
        self._riding = self._usable()
        if not spec.is_rerouting:
            return ()
        current = self._surface.rerouter.mapping(spec.number)
        moves = plan_pair(
            spec.subnets, spec.single_path, spec.weights, self._riding, spec.home, current, spec.advice
        ).moves
        if moves and not self._surface.rerouter.flip(spec.number, moves):
            logger.warning("the kernel rejected part of %s; the reconciler will retry", moves)
        self._hedge()
        return moves

    def _hedge(self) -> None:
        """Have bulk data that is overdue on links that pause copied to steady ones."""
        spec, replayer = self.spec, self._surface.replayer
        offered = self._riding.multipath - {link.name for link in spec.links if link.idle_s}
        bulk = self._bulk.sent if self._bulk.sent and replayer.can_hedge(spec) else ()
        hedged, steady = hedged_links(self.habits, bulk, offered)
        held = self._surface.rerouter.mapping(spec.number)
        mapping = {index: name for index, name in held.items() if index in spec.subnets}
        # Classes that are led to a link come from other subnets, and not all of them are TCP: nobody copies those.
        steered = with_avoided(spec, self._feedback.current)
        ways = class_detours(steered, {str(index): name for index, name in mapping.items()}) if hedged else {}
        self._staying = hedged - {mapping[index] for way in ways.values() for index in way.values()}
        rates_bps = {link.name: link.rate_from(spec.side) for link in spec.links}
        hedges = plan_hedges(mapping, spec.home, rates_bps, hedged, steady)
        if spec.has_disjoint_paths:  # a hedged link may carry subflows of any subnet
            on_hedged = {name: hedge for (_, name), hedge in hedges.items() if name in hedged}
            hedges = {(index, name): hedge for name, hedge in on_hedged.items() for index in mapping} | hedges
        if hedges != self._hedges:
            self._hedges = hedges
            replayer.hedge(spec, hedges)

    def _map_facts(self, moves: tuple[Move, ...]) -> dict[str, object]:
        mapping = self._surface.rerouter.mapping(self.spec.number)
        self._reported_away |= {index for index, link in mapping.items() if link != self.spec.home.get(index)}
        return {
            "moves": [{"index": move.index, "from": move.from_link, "to": move.to_link} for move in moves],
            "map": {str(index): link for index, link in sorted(mapping.items())},
            "epoch": self.spec.epoch,
        }

    def state(self) -> dict[str, object]:
        """Return links, map, epoch and what was refused, as event ``wan.gateway.state`` carries it."""
        links = []
        for name, facts in self._detector.snapshot().items():
            times = {key: at for key in ("since_s", "hold_until_s") if isinstance(at := facts[key], float)}
            moments = {key: round(_epoch(at), 3) for key, at in times.items()}
            links.append({"name": name, **facts, **moments, "mtu_bytes": self._links[name].way.limit_bytes})
        facts = self._map_facts(())
        return {"name": self.spec.name, "links": links, **facts, "refused": self._exchange.refused}

    def sample(self, now_s: float) -> Iterator[QualityWindow]:
        """Yield the quality of links since their last window, where that is long enough."""
        pace_s = {name: self._links[name].link.idle_s for name in self._detector.calm}
        windows_s = {name: now_s - link.sampled_s for name, link in self._links.items()}
        due = [
            name
            for name, window_s in windows_s.items()
            if window_s >= max(self._sample_s, IDLE_INTERVALS * pace_s.get(name, 0.0)) - SAMPLE_EVERY_S / 2
        ]
        states = self._detector.snapshot() if due else {}
        for name in due:
            link = self._links[name]
            link.sampled_s = now_s
            if self.spec.side == "a" and (condition := self._surface.conditions.get(name)):
                shaped = feedback_of(self._feedback.current, link.link).shaped
                self._detector.look_at_line(name, condition.load.down_bps, shaped.down_bps)
            interval_ms = 1000 * pace_s.get(name, self._interval_s)
            quality = self._exchange.quality(name).take(windows_s[name], interval_ms)
            state = str(states[name]["state"])
            yield QualityWindow(
                self.spec,
                link.link,
                state,
                quality.rtt_ms,
                quality.jitter_ms,
                quality.loss_ratio,
                quality.gap_ms_max,
                windows_s[name],
            )


def _epoch(monotonic_s: float) -> float:
    return round(time.time() - time.monotonic() + monotonic_s, 6)
