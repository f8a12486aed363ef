"""Installs the packages of roles that a device gets after its enrolment.

Their names come from the manifests in the agent's own archive. The portal can only select roles.
"""

import asyncio
import logging
import os
import re
import shlex
import sys
from collections.abc import Callable, Collection, Iterable
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from nfvportal.agent.files import replace_text
from nfvportal.agent.package_script import package_script
from nfvportal.agent.roles import DECLARED
from nfvportal.datapath.linux.commands import at_normal_priority, has_program
from nfvportal.datapath.linux.detached import in_own_scope

logger = logging.getLogger(__name__)
# In the agent's folder: the owner's permission, and the last installation with its output.
PERMISSION, SCRIPT, LOG = "install-packages", "packages.sh", "packages.log"
COMMAND: Final = "sudo nfvportal-agent install-packages"
CHECK_EVERY_S, FIRST_RETRY_S, LAST_RETRY_S = 2.0, 60.0, 86_400.0


def permission_set(folder: Path, *, is_allowed: bool) -> None:
    """Allow or forbid the agent to install packages by itself."""
    if is_allowed:
        (folder / PERMISSION).touch()
    else:
        (folder / PERMISSION).unlink(missing_ok=True)


def missing_packages(roles: Iterable[str]) -> list[str]:
    """Return the programs and Python packages that some roles declare, and that this process cannot find."""
    missing: set[str] = set()
    for role in (DECLARED[name] for name in roles if name in DECLARED):
        missing.update(name for name in role.programs if not has_program(name))
        missing.update(name for name in role.python_packages if not find_spec(name))
        missing.update(name for name, least in role.pypi_packages.items() if not _is_installed(name, least))
    return sorted(missing)


def _is_installed(distribution: str, least: str) -> bool:
    from importlib import metadata  # most agents never need its memory

    try:
        versions = metadata.version(distribution), least
    except metadata.PackageNotFoundError:
        return False
    found, wanted = ([*map(int, re.findall("[0-9]+", text))] for text in versions)
    return found >= wanted


def install_command(folder: Path, roles: Iterable[str]) -> list[str]:
    """Write the script that installs what some roles lack, and return its command."""
    script = package_script([DECLARED[name] for name in roles if name in DECLARED])
    replace_text(folder / SCRIPT, f"folder={shlex.quote(str(folder))}\n{script}")
    return ["/bin/sh", "-eu", str(folder / SCRIPT)]


def other_python(folder: Path) -> str:
    """Return the interpreter of the agent's own environment; empty if there is none, or this process uses it."""
    environment = folder / "venv"
    is_complete = all((environment / "bin" / name).exists() for name in ("python", "pip"))
    return str(environment / "bin/python") if is_complete and not environment.samefile(sys.prefix) else ""


def switch_python(folder: Path) -> None:
    """Become the same agent in its own environment, if that was created after the service."""
    if python := other_python(folder):
        os.execv(python, [python, "-m", "nfvportal.agent", *sys.argv[1:]])  # noqa: S606  # no shell


class PackageInstaller:
    """Follows the roles of one agent.

    Args:
        restart: called when packages are in an environment that this process does not use.
    """

    def __init__(
        self, folder: Path, roles: Callable[[], Collection[str]], restart: Callable[[], None]
    ) -> None:
        self._folder, self._roles, self._restart = folder, roles, restart
        self._has_failed = False

    def advice(self, role: str) -> str:
        """Return sentences to append to a failed role's error; empty if it lacks no package."""
        if not (missing := ", ".join(missing_packages([role]))):
            return ""
        if not self._is_allowed:
            return f". To install {missing}, run on the device: {COMMAND}"
        if self._has_failed:
            return f". The agent could not install {missing}. To see why, run on the device: {COMMAND}"
        return f". The agent is installing {missing}"

    async def run(self) -> None:
        """Install whenever there is a new role. After a failure, try again at growing intervals."""
        seen: set[str] = set()
        clock, pause_s, retry_s = asyncio.get_running_loop().time, FIRST_RETRY_S, 0.0
        while True:
            await asyncio.sleep(CHECK_EVERY_S)
            roles = set(self._roles())
            if self._is_allowed and (roles - seen or (self._has_failed and clock() >= retry_s)):
                seen = roles
                await self._install(sorted(roles))
                retry_s = clock() + pause_s
                pause_s = min(4 * pause_s, LAST_RETRY_S) if self._has_failed else FIRST_RETRY_S

    @property
    def _is_allowed(self) -> bool:
        return (self._folder / PERMISSION).exists()

    async def _install(self, roles: list[str]) -> None:
        self._has_failed = False
        if not (missing := missing_packages(roles)):
            return
        logger.info("installing %s; see %s", ", ".join(missing), self._folder / LOG)
        try:
            # Stopping the agent must not interrupt dpkg.
            command = at_normal_priority(*in_own_scope("packages", *install_command(self._folder, roles)))
            with (self._folder / LOG).open("wb") as log:
                await (await asyncio.create_subprocess_exec(*command, stdout=log, stderr=log)).wait()
        except OSError as error:
            logger.error("could not install packages: %s", error)
        if other_python(self._folder):
            self._restart()
        else:
            self._has_failed = bool(missing_packages(roles))
