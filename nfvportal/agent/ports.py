"""Tells an agent's roles which ports the machine routes, before that begins and after it has ended.

Roles get their specs separately, so without this a new network would forward before another role inspects it.
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import NamedTuple

from nfvportal.agent.role import RoleContext


class RoutedPort(NamedTuple):
    """An interface, and the name of its LAN network; empty for an uplink, or the port below a VLAN."""

    interface: str
    network: str = ""


@dataclass(slots=True)
class Ports:
    """``watchers`` has, by role, what adapts that role to ``routed``."""

    routed: frozenset[RoutedPort] = frozenset()
    watchers: dict[str, Callable[[], Awaitable[None]]] = field(default_factory=dict)

    async def route(self, ports: Iterable[RoutedPort]) -> None:
        """Replace the routed ports, and wait for the other roles."""
        self.routed = frozenset(ports)
        for watcher in list(self.watchers.values()):
            await watcher()


def ports_of(context: RoleContext) -> Ports:
    """Return those of a role's agent."""
    return _ports_in(context.state_dir.parent)


@cache
def _ports_in(state_dir: Path) -> Ports:
    return Ports()
