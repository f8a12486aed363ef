"""Reduces the reports of a gateway's own site: usage, hosts and DHCP leases. No clock, no network."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from apps.wan.formats.lan_spec import MAX_HOSTS, MAX_TALKERS
from apps.wan.shared.agent.rows import Row

# Usage is the largest summary that a branch sends regularly.
USAGE_EVERY_S, SPARING_USAGE_EVERY_S = 300.0, 900.0
LEASES_AGAIN_S: Final = 3600.0
# A renewal is reported before the portal takes the lease for expired. Leases are offered here once a minute.
BEFORE_EXPIRY_S: Final = 180.0
HOSTS_AGAIN_S, HOSTS_FORGOTTEN_S = 3600.0, 86_400.0
# The kernel's time of a neighbour's last sign of life is no more precise.
SEEN_SLACK_S: Final = 60


@dataclass(slots=True)
class UsageRecorder:
    """Usage reports that have not been sent."""

    rows: list[Row] = field(default_factory=list)

    def is_due(self, *, is_sparing: bool) -> bool:
        """Whether they cover a summary's time."""
        covered_s: float = sum(row["interval_s"] for row in self.rows)
        return covered_s >= (SPARING_USAGE_EVERY_S if is_sparing else USAGE_EVERY_S)

    def take(self, *, keep_count: int = 0) -> list[Row]:
        """Return the sum of all but the newest ``keep_count`` reports, as one row or none."""
        count = max(0, len(self.rows) - keep_count)
        rows, self.rows = self.rows[:count], self.rows[count:]
        if not rows:
            return []
        total = {"at_s": rows[-1]["at_s"], "interval_s": round(sum(row["interval_s"] for row in rows), 3)}
        for kind in ("hosts", "destinations"):
            down, up = Counter[str](), Counter[str]()
            for address, down_bytes, up_bytes in (item for row in rows for item in row[kind]):
                down[address] += down_bytes
                up[address] += up_bytes
            total[kind] = [[each, down[each], up[each]] for each, _ in (down + up).most_common(MAX_TALKERS)]
        return [total]


@dataclass(slots=True)
class HostReports:
    """When to report a host's address: at once if it is new, and then hourly if it was seen again."""

    _newest: dict[tuple[str, str], Row] = field(default_factory=dict)
    _sent_s: dict[tuple[str, str], float] = field(default_factory=dict)
    _round_s: float = 0.0

    def due(self, rows: Iterable[Row], now_s: float) -> list[Row]:
        """Take the hosts that the gateway knows now, and return those to report."""
        for row in rows:
            key = row["host_mac"], row["host_address"]
            known = self._newest.get(key)
            if (row["seen_at_s"] > known["seen_at_s"]) if known else len(self._newest) < 2 * MAX_HOSTS:
                self._newest[key] = row
        due = self._newest.keys() - self._sent_s.keys()
        if abs(now_s - self._round_s) >= HOSTS_AGAIN_S:
            self._round_s = now_s
            for key, sent_s in list(self._sent_s.items()):
                if self._newest[key]["seen_at_s"] > sent_s + SEEN_SLACK_S:
                    due.add(key)
                elif sent_s < now_s - HOSTS_FORGOTTEN_S:
                    del self._newest[key], self._sent_s[key]
        self._sent_s |= {key: self._newest[key]["seen_at_s"] for key in due}
        return [self._newest[key] for key in sorted(due)]


@dataclass(slots=True)
class DhcpReports:
    """When to report the leases: at once if a host has come or gone, and seldom for renewals."""

    _expiries_s: dict[tuple[str, ...], float] | None = None
    _sent_s: float = 0.0

    def is_due(self, row: Row) -> bool:
        """Take the current leases, and return whether to report them."""
        at_s, known = row["at_s"], self._expiries_s
        expiries_s = {tuple(host): at_s + left_s for *host, left_s in row["leases"]}
        if (
            known is not None
            and known.keys() == expiries_s.keys()
            and abs(at_s - self._sent_s) < LEASES_AGAIN_S
        ):
            renewed = (known[host] for host, expiry_s in expiries_s.items() if expiry_s > known[host] + 2)
            if all(expiry_s > at_s + BEFORE_EXPIRY_S for expiry_s in renewed):
                return False
        self._expiries_s, self._sent_s = expiries_s, at_s
        return True
