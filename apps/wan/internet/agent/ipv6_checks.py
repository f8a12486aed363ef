"""Checks the IPv6 of the providers that have delegated a prefix, with the rules by which IPv4 is checked.

An uplink needs no global address, so the pings come from the gateway's address in a network. They take the way of its
hosts' packets, including the translation of the prefix.
"""

import socket
import time
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from apps.wan.shared.agent.echo import EchoSocket
from apps.wan.shared.agent.part import Ipv6Line
from apps.wan.uplinks.engine.provider_health import DOWN, Provider, evaluate


class Ipv6Way(NamedTuple):
    """The routing mark of an uplink, and the gateway's addresses that can leave by it -> their prefix there."""

    mark: int
    sources: Mapping[str, str]


class _Check(NamedTuple):
    health: Provider
    echo: EchoSocket
    given: object


class Ipv6Checks:
    """For the event loop's thread."""

    def __init__(self) -> None:
        self._checks: dict[str, _Check] = {}
        self._targets: Sequence[str] = ()

    def follow(self, ways: Mapping[str, Ipv6Way], targets: Sequence[str]) -> None:
        """Check these uplinks. A new prefix restarts a check, or the kernel would translate its pings as before."""
        before, self._checks, self._targets = self._checks, {}, targets
        for name, (mark, sources) in ways.items() if targets else ():
            if source := next(filter(_is_own, sources), ""):  # a network's interface may be missing
                given = mark, source, sources[source], tuple(targets)
                if name in before and before[name].given == given:
                    self._checks[name] = before.pop(name)
                else:
                    self._checks[name] = _Check(Provider(name), EchoSocket(name, mark, source), given)
        for each in before.values():
            each.echo.close()

    def send(self) -> None:
        """Send the pings that are due."""
        for health, echo, _ in self._checks.values():
            for target in health.due_targets(self._targets, now_s := time.monotonic()):
                echo.send(target, now_s)

    def receive(self) -> None:
        """Read the replies; in reverse, so that the fastest target is the one to be pinged next."""
        for health, echo, _ in self._checks.values():
            for reply in reversed(list(echo.replies(time.monotonic()))):
                if reply.sender in self._targets:
                    health.record_reply(reply.sender, reply.delay_s)

    def judge(self, lines: Sequence[Provider], now_s: float) -> dict[str, Ipv6Line]:
        """Return the states by uplink, given the health of their IPv4."""
        ordered = sorted(lines, key=lambda each: not each.is_active)
        both = [(line, self._checks[line.link].health) for line in ordered if line.link in self._checks]
        for line, health in both:
            health.is_metered, health.is_drained = line.is_metered, line.is_drained
        evaluate([health for _, health in both], {}, now_s)
        found = {}
        for line, health in both:
            # A metered line in reserve takes no IPv6, so it keeps its slow checks.
            health.is_active, health.is_sharing = health.is_active and line.is_usable, line.is_active
            found[line.link] = Ipv6Line(
                health.state,
                is_in_reserve=not line.is_usable,
                is_held=now_s < health.held_until_s and not health.is_active,
                is_lost=health.state == DOWN and not health.is_usable,
            )
        return found


def _is_own(address: str) -> bool:
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as opened:
            opened.bind((address, 0))
    except OSError:
        return False
    return True
