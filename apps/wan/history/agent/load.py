"""What loads a gateway in each minute: CPU, memory, the drops of its queues, and its busiest hosts."""

from collections import Counter, defaultdict
from pathlib import Path
from typing import Final

from apps.wan.history.agent.links import minute_of
from apps.wan.shared.agent.rows import Row

CPU_TIMES, MEMORY = Path("/proc/stat"), Path("/proc/meminfo")
# A host is reported if it alone uses this share of the slowest link for a minute.
BUSY_SHARE: Final = 0.25


class LoadRecorder:
    """Not thread-safe."""

    def __init__(self) -> None:
        self._ticks, self._minute = _cpu_ticks(), 0
        self._drops: Counter[int] = Counter()
        self._volumes = defaultdict[tuple[int, bool], Counter[str]](Counter)  # by minute and is_upload

    def add_drops(self, row: Row) -> None:
        """Take a sample of a traffic class."""
        self._drops[minute_of(row["at_s"])] += row["dropped_count"]

    def add_usage(self, row: Row) -> None:
        """Take a usage report."""
        minute = minute_of(row["at_s"] - row["interval_s"] / 2)
        for address, down_bytes, up_bytes in row["hosts"]:
            self._volumes[minute, False][address] += down_bytes
            self._volumes[minute, True][address] += up_bytes

    def take_load(self, current_minute: int) -> list[Row]:
        """Return the row of the previous minute. The CPU's share is that since the last call."""
        is_first, self._minute = self._minute in (0, current_minute), current_minute
        before, self._ticks, minute = self._ticks, _cpu_ticks(), current_minute - 60
        idle, total = (now - then for now, then in zip(self._ticks, before, strict=True))
        drops = self._drops.get(minute)
        self._drops = Counter({at: count for at, count in self._drops.items() if at == current_minute})
        if is_first or total <= 0:
            return []
        percents = {"cpu_percent": round(100 * (1 - idle / total)), "memory_percent": _memory_percent()}
        return [{"since_s": minute, **percents, "queue_drop_count": drops}]

    def take_busiest(self, current_minute: int, slowest_bps: float) -> list[Row]:
        """Return the busiest host of each finished minute and direction, if it matters."""
        return [
            {"since_s": minute, "is_upload": is_upload, "busy_host": address, "size_bytes": size_bytes}
            for minute, is_upload in sorted(key for key in self._volumes if key[0] != current_minute)
            for address, size_bytes in self._volumes.pop((minute, is_upload)).most_common(1)
            if 8 * size_bytes / 60 >= BUSY_SHARE * slowest_bps
        ]


def _cpu_ticks() -> tuple[int, int]:
    """Return the idle ticks and all ticks of all cores; see proc_stat(5)."""
    with CPU_TIMES.open() as file:
        ticks = [int(each) for each in file.readline().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)


def _memory_percent() -> int:
    sizes = {name: int(size) for name, size, *_ in map(str.split, MEMORY.read_text().splitlines())}
    return round(100 * (1 - sizes["MemAvailable:"] / sizes["MemTotal:"]))
