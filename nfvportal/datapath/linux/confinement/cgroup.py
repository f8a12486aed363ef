"""Limits all memory of a process and its descendants, shared memory too, with a control group below the agent's."""

import contextlib
import os
import re
import signal
from pathlib import Path
from typing import Final

ROOT: Final = Path("/sys/fs/cgroup")
PREFIX: Final = "nfvportal-limit-"
# In version 2, a group that limits its children may hold no process itself. Its processes move here.
UNLIMITED: Final = "nfvportal-agent"
# Another process may remove a new group as unused, or fork into one that is being emptied.
ATTEMPTS: Final = 5


def restrict(limit_bytes: int) -> bool:
    """Move this process into a new group; return false if the machine gives it no memory controller."""
    for _ in range(ATTEMPTS):
        with contextlib.suppress(OSError):
            if (parent := _parent()) is None or not _prepare(parent):
                break
            remove_unused()
            _enter(parent / f"{_own_prefix()}{os.getpid()}", limit_bytes)
            return True
    return False


def was_exhausted(pid: int) -> bool:
    """Whether the kernel has killed something for lack of memory in the group that a child process created."""
    for name in ("memory.events", "memory.oom_control"):
        with contextlib.suppress(OSError):
            if parent := _parent():
                counts = (parent / f"{_own_prefix()}{pid}" / name).read_text()
                return re.search(r"\boom_kill [1-9]", counts) is not None
    return False


def remove_unused() -> None:
    """Remove empty groups, and end what a dead process left behind: each restart would else add a full limit."""
    parent = _parent()
    for group in parent.glob(f"{PREFIX}*") if parent else ():
        founder = group.name.removeprefix(_own_prefix())
        with contextlib.suppress(OSError):
            if founder.isdigit() and not _exists(int(founder)):
                for pid in _members(group):
                    os.kill(pid, signal.SIGKILL)
            group.rmdir()


def _parent() -> Path | None:
    """Return the group below which this process's limited ones belong."""
    if not (listing := Path("/proc/self/cgroup")).exists():
        return None
    rows = (line.split(":", 2) for line in listing.read_text().splitlines())
    paths = {controller: path.lstrip("/") for _, names, path in rows for controller in names.split(",")}
    if "memory" in paths:
        return ROOT / "memory" / paths["memory"]
    return ROOT / paths[""].removesuffix(UNLIMITED) if "" in paths else None


def _prepare(parent: Path) -> bool:
    """Let a group limit its children; return false if systemd or a container's runtime manages it."""
    if (parent / "memory.limit_in_bytes").exists():  # version 1
        return True
    if (parent / "cgroup.type").exists():  # the root has none, and may keep its processes
        if not {"trusted.delegate", "user.delegate"}.intersection(os.listxattr(parent)):
            return False
        (parent / UNLIMITED).mkdir(exist_ok=True)
        for pid in _members(parent):
            with contextlib.suppress(ProcessLookupError):
                (parent / UNLIMITED / "cgroup.procs").write_text(str(pid))
    elif not (parent / "cgroup.subtree_control").exists():  # it is not mounted
        return False
    (parent / "cgroup.subtree_control").write_text("+memory")
    return True


def _enter(group: Path, limit_bytes: int) -> None:
    group.mkdir(exist_ok=True)
    if (group / "memory.max").exists():
        memory, swap, swap_bytes = "memory.max", "memory.swap.max", 0
    else:  # version 1 limits the sum of both
        memory, swap, swap_bytes = "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", limit_bytes
    (group / memory).write_text(str(limit_bytes))
    if (group / swap).exists():
        (group / swap).write_text(str(swap_bytes))
    (group / "cgroup.procs").write_text("0")


def _exists(pid: int) -> bool:
    """``/proc`` would not do: it may belong to another namespace."""
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def _own_prefix() -> str:
    """Process IDs are unique only within a namespace, and each lab has its own."""
    return f"{PREFIX}{Path('/proc/self/ns/pid').stat().st_ino}-"


def _members(group: Path) -> list[int]:
    """A process of another namespace is listed as 0, which would mean this process."""
    return [pid for pid in map(int, (group / "cgroup.procs").read_text().split()) if pid]
