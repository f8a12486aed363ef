"""What an agent's roles need in order to summarise: the spool, and the leases that the portal has granted."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from nfvportal.agent.spool import Spool

MAX_LEASE_S: Final = 300.0


@dataclass(slots=True)
class Telemetry:
    """Any thread may read it.

    Args:
        has_summaries: false without a portal, or with one that is too old. Roles then send every sample.
        is_sparing: the portal serves very many agents or is overloaded, so reports that can be joined are sent seldom.
        on_lease: role -> what to call, on the event loop, when one of its leases begins.
    """

    spool: Spool
    has_summaries: bool
    is_sparing: bool = False
    on_lease: dict[str, Callable[[], None]] = field(default_factory=dict)
    _until_s: dict[tuple[str, str], float] = field(default_factory=dict)

    def lease(self, role: str, key: str, duration_s: float) -> None:
        """Begin or renew a lease."""
        now_s = time.monotonic()
        running = {name: until_s for name, until_s in self._until_s.items() if until_s > now_s}
        self._until_s = running | {(role, key): now_s + min(duration_s, MAX_LEASE_S)}
        if (role, key) not in running and role in self.on_lease:
            self.on_lease[role]()

    def leased(self, role: str) -> set[str]:
        """Return the keys of a role's running leases."""
        now_s = time.monotonic()
        return {key for (owner, key), until_s in self._until_s.items() if owner == role and until_s > now_s}
