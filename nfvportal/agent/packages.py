"""Keeps the packages of a device's roles installed: for a new role, and after an upgrade of the operating system.

Their names come from the manifests in the agent's own archive. The portal can only select roles.
"""

import asyncio
import contextlib
import logging
import math
import os
import re
import shlex
import shutil
import sys
from collections.abc import Callable, Collection, Iterable
from importlib.util import find_spec
from pathlib import Path
from typing import Final, NamedTuple

from nfvportal.agent import environment
from nfvportal.agent.files import replace_text
from nfvportal.agent.package_script import libraries_of, library_script, program_script, version_numbers
from nfvportal.agent.roles import DECLARED
from nfvportal.agent.service import Service
from nfvportal.common.layout import IMPORT_ROOT
from nfvportal.datapath.linux.commands import at_normal_priority, has_program
from nfvportal.datapath.linux.detached import in_own_scope
from nfvportal.plugins.manifest import AgentRole

logger = logging.getLogger(__name__)
# In the agent's folder: the owner's permission, and the last installation with its output.
PERMISSION, SCRIPT, LOG = "install-packages", "packages.sh", "packages.log"
SUBCOMMAND: Final = "install-packages"
COMMAND: Final = f"sudo nfvportal-agent {SUBCOMMAND}"
# The end of a role's error that needs an administrator. Agents of earlier releases write it too.
ADVICE: Final = re.compile(rf"(To install|The agent could not install) .* {SUBCOMMAND}$")
CHECK_EVERY_S, FIRST_RETRY_S, LAST_RETRY_S = 2.0, 15.0, 86_400.0
# While a role fails, its libraries are checked and installed at least this often.
FAILING_RETRY_S = 300.0


def permission_set(folder: Path, *, is_allowed: bool) -> None:
    """Allow or forbid the agent to install packages by itself."""
    if is_allowed:
        (folder / PERMISSION).touch()
    else:
        (folder / PERMISSION).unlink(missing_ok=True)


def missing_packages(roles: Iterable[str]) -> list[str]:
    """Return the programs and Python packages that some roles declare, and that this process cannot find."""
    missing: set[str] = set()
    for role in _declared(roles):
        missing.update(name for name in role.programs if not has_program(name))
        missing.update(name for name in role.python_packages if not find_spec(name))
        missing.update(name for name, least in role.pypi_packages.items() if not _is_installed(name, least))
    return sorted(missing)


def unusable_libraries(folder: Path, roles: Iterable[str]) -> set[str]:
    """Return the libraries that the agent could not import after a restart. It takes seconds."""
    return environment.unusable(_next_python(folder), libraries_of(_declared(roles)))


def _declared(roles: Iterable[str]) -> list[AgentRole]:
    return [DECLARED[name] for name in roles if name in DECLARED]


def _is_installed(distribution: str, least: str) -> bool:
    from importlib import metadata  # most agents never need its memory

    try:
        return version_numbers(metadata.version(distribution) or "") >= version_numbers(least)
    except metadata.PackageNotFoundError:
        return False


def install_command(folder: Path, roles: Iterable[str]) -> list[str]:
    """Write the script that installs what some roles lack, and return its command."""
    declared = _declared(roles)
    variables = f"folder={shlex.quote(str(folder))}\narchive={shlex.quote(str(IMPORT_ROOT))}\n"
    replace_text(folder / SCRIPT, variables + program_script(declared) + library_script(declared))
    return ["/bin/sh", "-eu", str(folder / SCRIPT)]


def switch_python(folder: Path) -> None:
    """Become the same agent in its own environment, if it has one that starts."""
    own = folder / environment.CURRENT
    if own.exists() and not own.samefile(sys.prefix) and (python := environment.python_of(folder)):
        os.execv(python, [python, "-m", "nfvportal.agent", *sys.argv[1:]])  # noqa: S606  # no shell


def _next_python(folder: Path) -> str:
    return environment.python_of(folder) or sys.executable


class _Runtime(NamedTuple):
    """What a restart would run on. ``environment_inode`` is 0 without an environment."""

    interpreter: str
    environment_inode: int

    @classmethod
    def of(cls, folder: Path) -> "_Runtime":
        inode = 0
        with contextlib.suppress(OSError):
            inode = (folder / environment.CURRENT).stat().st_ino
        return cls(os.path.realpath(sys.executable), inode)


class PackageInstaller:
    """Follows the roles of one agent, its Python and its environment.

    Args:
        restart: called when this process should make way for one on a new Python or environment.
    """

    def __init__(
        self, folder: Path, roles: Callable[[], Collection[str]], restart: Callable[[], None]
    ) -> None:
        self._folder, self._roles, self._restart = folder, roles, restart
        self._started_on = _Runtime.of(folder)
        self._has_failed = False
        self._failed_roles: set[str] = set()
        self._unusable: set[str] = set()

    def advice(self, role: str) -> str:
        """Note that a role has failed. Return sentences to append to its error; empty if it lacks no package."""
        missing = ", ".join(self._missing([role]))
        if missing or libraries_of(_declared([role])):
            self._failed_roles.add(role)
        if not missing:
            return ""
        if not self._is_allowed:
            return f". To install {missing}, run on the device: {self._command()}"
        if self._has_failed:
            return (
                f". The agent could not install {missing}, and keeps trying. "
                f"To see why, run on the device: {self._command()}"
            )
        return f". The agent is installing {missing}"

    async def run(self) -> None:
        """Act on each change of the roles or of Python, and when a role fails. Retry at growing intervals."""
        clock, seen = asyncio.get_running_loop().time, None
        pause_s, retry_s, recheck_s = FIRST_RETRY_S, math.inf, 0.0
        while True:
            await asyncio.sleep(CHECK_EVERY_S)
            roles = sorted(self._roles())
            situation = roles, _Runtime.of(self._folder), self._is_allowed
            is_suspect = bool(self._failed_roles) and clock() >= recheck_s
            if situation == seen and not is_suspect and clock() < retry_s:
                continue
            seen = situation
            is_settled = await self._reconcile(roles, is_suspect=is_suspect)
            if is_suspect:
                self._failed_roles.clear()
                recheck_s = clock() + FAILING_RETRY_S
            retry_s = math.inf if is_settled else clock() + pause_s
            pause_s = FIRST_RETRY_S if is_settled else min(4 * pause_s, LAST_RETRY_S)

    @property
    def _is_allowed(self) -> bool:
        return (self._folder / PERMISSION).exists()

    def _command(self) -> str:
        """Return the command as it works on this machine, which may lack sudo, or the service and its launcher."""
        service = Service(self._folder)
        words = ["sudo"] if has_program("sudo") else []
        if service.is_installed:
            words += ["nfvportal-agent"]
        else:
            words += ["env", f"PYTHONPATH={IMPORT_ROOT}", shutil.which("python3") or sys.executable]
            words += ["-P", "-m", "nfvportal.agent.command", "--folder", str(self._folder)]
        return shlex.join([*words, SUBCOMMAND])

    def _missing(self, roles: list[str]) -> list[str]:
        return sorted(
            {*missing_packages(roles), *self._unusable.intersection(libraries_of(_declared(roles)))}
        )

    async def _reconcile(self, roles: list[str], *, is_suspect: bool) -> bool:
        """Check, install and restart as needed; return whether there is nothing to retry."""
        if is_suspect or self._unusable or _Runtime.of(self._folder) != self._started_on:
            self._unusable = await asyncio.to_thread(unusable_libraries, self._folder, roles)
        if self._is_allowed and not self._has_new_environment and (missing := self._missing(roles)):
            logger.info("installing %s; see %s", ", ".join(missing), self._folder / LOG)
            await self._install(roles)
            if not self._has_new_environment:
                self._unusable = await asyncio.to_thread(unusable_libraries, self._folder, roles)
        # Until a new Python has the libraries, the processes that run on the old one are worth more.
        if self._has_new_environment or (
            _Runtime.of(self._folder) != self._started_on and not self._unusable
        ):
            if await asyncio.to_thread(self._can_restart):
                self._restart()
            return False
        self._has_failed = self._is_allowed and bool(self._missing(roles))
        return not self._has_failed

    @property
    def _has_new_environment(self) -> bool:
        if _Runtime.of(self._folder).environment_inode not in (0, self._started_on.environment_inode):
            return True
        # Python ignores a directory of packages that did not exist at its start.
        site = self._folder / environment.CURRENT / "lib/python{}.{}/site-packages".format(*sys.version_info)
        is_ignored = site.is_dir() and os.path.realpath(site) not in map(os.path.realpath, sys.path)
        return is_ignored and bool(environment.python_of(self._folder))

    def _can_restart(self) -> bool:
        """In the middle of an upgrade, the new Python may lack parts of its standard library."""
        check = f"import sys; sys.path.insert(0, {str(IMPORT_ROOT)!r}); import nfvportal.agent.runner"
        return environment.succeeds(_next_python(self._folder), "-c", check)

    async def _install(self, roles: list[str]) -> None:
        try:
            # Stopping the agent must not interrupt dpkg.
            command = at_normal_priority(*in_own_scope("packages", *install_command(self._folder, roles)))
            with (self._folder / LOG).open("wb") as log:
                await (await asyncio.create_subprocess_exec(*command, stdout=log, stderr=log)).wait()
        except OSError as error:
            logger.error("could not install packages: %s", error)
