"""Tests a package's NF against its action profile by running packets through it.

Field accesses, drops and replies are observed directly. State can hide in any Python object, so it is found by
comparison: the result for a packet must not change when packets that the declared scope makes irrelevant are left out.
"""

import random
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network
from typing import Any, Final, NamedTuple

from apps.chains.engine.nfs.alerts import Alert, flow_fields, flow_text
from apps.chains.engine.nfs.network_function import reverse_key, take_reply
from apps.chains.engine.packages.function import PackagedFunction, fault_message
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.replies import Reply
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.profiles import Flag, StateScope
from nfvportal.sdk.nf import NetworkFunction, ViewSource

PROBLEMS_MAX: Final = 25
_RATE_PPS: Final = 1000


class _Outcome(NamedTuple):
    frame: bytes | None
    alerts: tuple[Alert, ...]
    reply: Reply | None


@dataclass(slots=True)
class CheckReport:
    """``problems`` fail the check; ``notes`` do not. ``totals`` show what the packets exercised."""

    totals: dict[str, int] = field(default_factory=dict)
    counters: dict[str, int] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class ConformanceCheck:
    """One check.

    Args:
        views: query name -> its output.
        packets: time in microseconds, and frame.
        on_step: called before each ``setup`` (with true) and each packet, so that the caller can detect a hang.
    """

    nf_class: type[NetworkFunction]
    params: Mapping[str, Any]
    views: Mapping[str, Any]
    packets: Sequence[tuple[int, bytes]]
    on_step: Callable[[bool], None] = lambda is_setup: None

    def run(self) -> CheckReport:
        """Return the findings; raises what the NF's ``setup`` raises."""
        function, report, expected = self._started(), CheckReport(), []
        first_at: dict[tuple[str, str], int] = {}
        for index in range(len(self.packets)):
            expected.append(self._outcome(function, index))
            for fault in function.faults:
                first_at.setdefault(fault, index)
        for fault, index in list(first_at.items())[:PROBLEMS_MAX]:
            report.problems.append(f"{fault_message(*fault)}; first at {self._described(index)}")
        report.counters = dict(function.counters)
        report.totals = {
            "packets": len(expected),
            "dropped": sum(one.frame is None for one in expected),
            "replied to": sum(one.reply is not None for one in expected),
            "changed": sum(
                one.frame not in (None, parse(frame).data)
                for one, (_, frame) in zip(expected, self.packets, strict=True)
            ),
            "alerts": sum(len(one.alerts) for one in expected),
        }
        profile = function.profile
        declared = {"replied to" if profile.replies else "dropped": profile.drops, "changed": profile.writes}
        for total, is_declared in declared.items():
            if is_declared and not report.totals[total]:
                report.notes.append(
                    f"no packet was {total}, so that code is untested; try --params, --views or --pcap"
                )
        if profile.flags & {Flag.RANDOM, Flag.TIME_DEPENDENT}:
            report.notes.append("its state was not checked, because it is random or time-dependent")
        elif not report.problems:
            self._check_state(profile.state, expected, report)
        return report

    def _check_state(self, scope: StateScope, expected: Sequence[_Outcome], report: CheckReport) -> None:
        every = range(len(self.packets))
        if packet := self._difference(self._started(), every, expected):
            report.problems.append(
                f"treats {packet} differently in a second run. Use packet.time_us and self.state instead of the clock "
                "and global variables, or declare the flag random or time_dependent"
            )
            return
        for half in self._halves(scope):
            if packet := self._difference(self._started(), half, expected):
                others = "earlier packets" if scope is StateScope.NONE else "other connections"
                report.problems.append(
                    f'treats {packet} differently depending on {others}, but declares state="{scope}"'
                )
                return
        function, middle = self._started(), len(every) // 2
        self._difference(function, every[:middle], expected)
        if packet := self._difference(self._started(function), every[middle:], expected):
            report.notes.append(f"treats {packet} differently after a restart; only self.state survives one")

    def _halves(self, scope: StateScope) -> list[list[int]]:
        """Split the packets into two sets that must not influence each other."""
        if scope is StateScope.SHARED:
            return []
        halves: list[list[int]] = [[], []]
        sides: dict[Hashable, int] = {}
        rng = random.Random(1)  # noqa: S311 - not a secret
        for index, (_, frame) in enumerate(self.packets):
            key = parse(frame).flow_key()
            group = index if scope is StateScope.NONE else min(key, reverse_key(key))
            halves[sides.setdefault(group, rng.getrandbits(1))].append(index)
        return halves

    def _started(self, function: PackagedFunction | None = None) -> PackagedFunction:
        self.on_step(True)
        function = function or PackagedFunction("", self.params)
        function.views = ViewSource(self.views)
        function.start(self.nf_class)
        return function

    def _outcome(self, function: PackagedFunction, index: int) -> _Outcome:
        self.on_step(False)
        for reported in (function.faults, function.alerts, function.events):
            reported.clear()
        at_us, frame = self.packets[index]
        is_kept = function.process(packet := parse(frame), at_us)
        return _Outcome(bytes(packet.data) if is_kept else None, tuple(function.alerts), take_reply(function))

    def _difference(
        self, function: PackagedFunction, indexes: Iterable[int], expected: Sequence[_Outcome]
    ) -> str:
        return next(
            (self._described(at) for at in indexes if self._outcome(function, at) != expected[at]), ""
        )

    def _described(self, index: int) -> str:
        packet = parse(self.packets[index][1])
        flow = flow_fields(packet.flow_key(), packet.has_ports)
        return f"packet {index + 1} ({flow['proto']} {flow_text(flow)})"


def packets_for(params: Mapping[str, Any], count: int, seed: int) -> list[tuple[int, bytes]]:
    """Return mixed traffic, some of it malformed, that contains the ports, texts and networks in the parameters."""
    values, mix = list(_leaves(params)), TrafficMix(flow_count=60, odd_ratio=0.1, text_ratio=0.2)
    ports = [value for value in values if type(value) is int and 0 < value < 1 << 16]
    texts = [value for value in values if isinstance(value, str)]
    for text in texts:
        with suppress(ValueError):
            mix = replace(mix, server_net=int(IPv4Network(text, strict=False).network_address) & 0xFFFFFF00)
    mix = replace(
        mix, server_ports=(*mix.server_ports, *ports), texts=tuple(text.encode()[:200] for text in texts)
    )
    return list(TrafficSource(mix, seed).timed(count, _RATE_PPS))


def _leaves(value: object) -> Iterator[object]:
    if isinstance(value, Mapping | list):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _leaves(item)
    else:
        yield value
