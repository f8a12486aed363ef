"""Confines a process that parses traffic, with the kernel's own mechanisms.

The process gets a user of its own, a control group, resource limits, a seccomp filter and a Landlock rule set.
It keeps ``CAP_DAC_READ_SEARCH``, because its code lies in folders that only root may enter. So Landlock alone decides
what it can read.
"""

import contextlib
import json
import os
import resource
import sys
from collections.abc import Collection, Iterator
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.confinement import cgroup, credentials, landlock, seccomp
from nfvportal.datapath.linux.confinement.private import keep_private, private_paths, without_private

TASKS_MAX: Final = 1024
# The limits may add up to more than the machine has. The kernel then ends these processes before the agent.
OOM_SCORE: Final = 500
START_WITHIN_S: Final = 60.0
_ROOT: Final = Path(__file__).absolute().parents[4]  # of a checkout, an installation or an agent's archive
_PARTS: Final = ("bin", "sbin", "lib", "lib64", "libexec", "share")
_SYSTEM: Final = (
    *(f"{prefix}/{part}" for prefix in ("", "/usr", "/usr/local") for part in _PARTS),
    *(f"/etc/{name}" for name in ("ld.so.cache", "localtime", "magic", "protocols", "services")),
    "/proc", "/sys/class/net", "/sys/devices", "/sys/kernel/mm", "/dev/random", "/dev/urandom", "/dev/zero",
)  # fmt: skip
# What a client needs to resolve names and to verify certificates. Landlock loses a file that is replaced, so the
# folders of the services that replace resolv.conf are listed too.
NETWORK_FILES: Final = (
    *(
        f"/etc/{name}"
        for name in ("gai.conf", "hosts", "nsswitch.conf", "resolv.conf", "ssl/certs", "ssl/openssl.cnf")
    ),
    "/run/systemd/resolve",
    "/run/resolvconf",
)


@dataclass(frozen=True, slots=True)
class Confinement:
    """What a process may do, apart from computing and reading the system's programs and libraries.

    Args:
        name: processes with the same name get the same user.
        memory_mb: what it and its descendants may use beyond its size at the start, in MiB; ``None`` for no limit.
        capabilities: keys of ``credentials.CAPABILITIES``.
        sockets: keys of ``seccomp.SOCKETS``. It keeps the sockets that it already has.
        reads: files and folders. One that does not exist yet stays unreadable.
        writes: folders, which become its user's.
        loads_code: whether it may still import modules and run programs.
    """

    name: str
    memory_mb: int | None
    capabilities: Collection[str] = ()
    sockets: Collection[str] = ()
    reads: Collection[str] = ()
    writes: Collection[str] = ()
    loads_code: bool = True

    def apply(self) -> list[str]:
        """Confine this process for good, and all that it starts. Call it before starting threads.

        Returns:
            What this machine cannot enforce, each continuing the sentence "It ...".

        Raises:
            OSError: a folder cannot be created, or a mechanism that exists has failed.
        """
        user = credentials.user_for(self.name)
        for folder in self.writes:
            Path(folder).mkdir(mode=0o700, parents=True, exist_ok=True)
            if user is not None:
                credentials.hand_over(folder, user)
        has_group = self.memory_mb is None or _limit(self.memory_mb << 20, has_own_user=user is not None)
        credentials.drop(
            user, ("dac_read_search", *self.capabilities) if self.loads_code else self.capabilities
        )
        code = (*_SYSTEM, *_python_paths()) if self.loads_code else ()
        is_enforced = {
            "has no user of its own": user is not None,
            "has no control group to limit its shared memory": has_group,
            "can read all files, because the kernel lacks Landlock": landlock.restrict(
                without_private((*code, *self.reads)), (os.devnull, *self.writes)
            ),
            "can use all system calls": seccomp.restrict(
                self.sockets, allowed={"bpf"}.intersection(self.capabilities)
            ),
        }
        return [gap for gap, is_closed in is_enforced.items() if not is_closed]

    def command(self, *argv: str) -> list[str]:
        """Return a command that confines itself and then becomes ``argv``, whose program is an absolute path."""
        start = f"import sys; sys.path.append({str(_ROOT)!r}); import {__name__} as c; c.main()"
        # The command may get another environment, so it carries the private paths itself.
        settings = json.dumps([asdict(self), private_paths()], default=list)
        return [sys.executable, "-I", "-c", start, settings, *argv]


def program_paths(program: str) -> Iterator[str]:
    """Yield what an installed program needs to read of itself, also outside the system's folders."""
    for path in {Path(program), Path(program).resolve()}:
        yield str(path)
        if path.parent.name in _PARTS:
            yield from _prefix_paths(path.parents[1])


@cache
def confinement_gaps() -> list[str]:
    """Return the result of ``Confinement.apply`` on this machine, by trying it in another process."""
    try:
        return list(json.loads(run_command(Confinement("trial", 64).command(), timeout_s=START_WITHIN_S)))
    except OSError as error:
        return [f"could not be tried: {error}"[-200:]]


def main() -> None:
    """Run the command of ``Confinement.command``; without a program, print the gaps."""
    (fields, private), argv = json.loads(sys.argv[1]), sys.argv[2:]
    keep_private(map(Path, private))
    try:
        gaps = Confinement(**fields).apply()
        if argv:
            os.execv(argv[0], argv)  # noqa: S606  # no shell
    except OSError as error:
        sys.exit(f"cannot start confined: {error}")
    print(json.dumps(gaps))


def _sizes_bytes() -> tuple[int, int]:
    """Return this process's resident and private writable memory."""
    pages = Path("/proc/self/statm").read_text().split()
    return int(pages[1]) * resource.getpagesize(), int(pages[5]) * resource.getpagesize()


def _limit(growth_bytes: int, *, has_own_user: bool) -> bool:
    """Return whether it has a control group. The substitute also counts what libraries reserve and never use."""
    resident_bytes, data_bytes = _sizes_bytes()
    has_group = cgroup.restrict(resident_bytes + growth_bytes)
    limits = {resource.RLIMIT_CORE: 0}
    if not has_group:
        limits[resource.RLIMIT_DATA] = data_bytes + growth_bytes
    if has_own_user:
        limits[resource.RLIMIT_NPROC] = TASKS_MAX
    for kind, limit in limits.items():
        hard = resource.getrlimit(kind)[1]
        resource.setrlimit(kind, (limit if hard == resource.RLIM_INFINITY else min(limit, hard),) * 2)
    with contextlib.suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text(str(OOM_SCORE))
    return has_group


def _prefix_paths(prefix: Path) -> list[str]:
    return [str(prefix)] if (prefix / "pyvenv.cfg").exists() else [str(prefix / part) for part in _PARTS]


def _python_paths() -> Iterator[str]:
    """Yield what later imports read. The working directory and a checkout may hold state, so they are left out."""
    for prefix in (sys.prefix, sys.base_prefix):
        yield from _prefix_paths(Path(prefix))
    yield from (str(_ROOT / package) for package in ("apps", "nfvportal"))
    for path in map(Path, sys.path):
        with contextlib.suppress(OSError):
            if not path.samefile(".") and not (path / "manage.py").exists():
                yield str(path)
