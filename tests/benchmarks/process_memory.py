"""The memory of a group of processes as if no other process ran on the machine. Needs root."""

import mmap
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import numpy as np

# Of an entry of /proc/PID/pagemap.
_PRESENT, _FILE_OR_SHARED, _FRAME = 1 << 63, 1 << 61, (1 << 55) - 1


@dataclass(frozen=True, slots=True)
class Usage:
    """The resident memory of a process; a page that n processes of the group map counts 1/n.

    Args:
        bytes_by_kind: ``packet_rings``, ``files`` (programs and libraries), ``shared`` and ``private``.
        kernel_pss_bytes: the PSS in ``smaps``, which also divides pages among processes outside the group.
    """

    argv: list[str]
    bytes_by_kind: Counter[str]
    kernel_pss_bytes: int


def descendants(pids: Iterable[int]) -> set[int]:
    """Return these processes and all below them."""
    found = set(pids)
    for pid in list(found):
        with suppress(OSError):  # it has ended
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                found |= descendants(map(int, children.read_text().split()))
    return found


def usage_of(pids: Iterable[int]) -> list[Usage]:
    """Return the usage of each process that still runs."""
    read = []
    for pid in pids:
        with suppress(OSError):  # it has ended
            pss_kb = int(Path(f"/proc/{pid}/smaps_rollup").read_text().partition("Pss:")[2].split()[0])
            read.append((Path(f"/proc/{pid}/cmdline").read_text().split("\0"), dict(_pages(pid)), pss_kb))
    mappers = Counter(frame for _, pages, _ in read for frame in pages)
    usages = []
    for argv, pages, pss_kb in read:
        sizes: Counter[str] = Counter()
        for frame, kind in pages.items():
            sizes[kind] += mmap.PAGESIZE // mappers[frame]
        usages.append(Usage(argv, sizes, pss_kb * 1024))
    return usages


def _pages(pid: int) -> Iterator[tuple[int, str]]:
    """Yield the physical frame and the kind of each resident page."""
    with Path(f"/proc/{pid}/pagemap").open("rb", buffering=0) as pagemap:
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            addresses, access, *_, name = line.split(maxsplit=5)
            if access.startswith("---") or name == "[vsyscall]":
                continue
            start, end = (int(address, 16) // mmap.PAGESIZE for address in addresses.split("-"))
            pagemap.seek(8 * start)
            entries = np.frombuffer(pagemap.read(8 * (end - start)), np.uint64)
            kind = "shared" if access.endswith("s") else "files"
            for entry in entries[entries >= _PRESENT].tolist():
                if name.startswith("socket:"):
                    yield entry & _FRAME, "packet_rings"
                else:
                    yield entry & _FRAME, kind if entry & _FILE_OR_SHARED else "private"
