"""The agent as a system service: its systemd units, its command, and the settings that keep network managers away.

Enrolment writes the main unit. Everything else is written whenever the agent starts, so that updates bring it along.
"""

import contextlib
import logging
import resource
import shlex
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from nfvportal.agent import guard
from nfvportal.agent.files import replace_text
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.detached import SYSTEMD
from nfvportal.datapath.linux.numbers import INTERFACES

logger = logging.getLogger(__name__)
# A headquarters holds a socket for each link, and the TCP proxy two for each connection.
OPEN_FILES: Final = 65_536
SYSTEMCTL_TIMEOUT_S: Final = 120.0
AGENT, GUARD_SOCKET = "nfvportal-agent.service", "nfvportal-guard.socket"
UNITS: Final = "etc/systemd/system"
NETWORK_MANAGER: Final = "etc/NetworkManager/conf.d"
_NOTICE: Final = "# The nfvportal agent writes this file, and undoes changes to it.\n"
_AGENT_UNIT: Final = """\
[Unit]
Description=nfvportal agent
# Not network-online.target: one unplugged port delays it by two minutes, and the agent retries anyway.
After=network.target
StartLimitIntervalSec=0

[Service]
Environment=PYTHONPATH={archive}
# Roll back an update that fails to start; see updates.py.
ExecStartPre=-/usr/bin/find {folder} -name agent.previous -mmin +2 -exec mv {{}} {archive} \\;
ExecStart={command}
Restart=always
RestartSec=2

[Install]
WantedBy=multi-user.target
"""
_AGENT_SETTINGS: Final = """\
[Unit]
After={guard}

[Service]
LimitNOFILE={open_files}
# The agent limits the memory of NFs, and keeps running when the kernel ends one.
Delegate=memory
OOMPolicy=continue
# An agent from before the guard would leave it closed.
ExecStartPre=-/bin/sh -c "{release}"
"""
# An archive lists its files in alphabetical order, so one that is cut short does not look like an old one.
_RELEASE: Final = (
    "if grep -qaF websockets/ {archive} && ! grep -qaF nfvportal/agent/guard.py {archive}; "
    "then rm -rf {tables}; systemctl stop {socket}; fi"
)
_GUARD_SOCKET: Final = """\
[Unit]
Description=Owner of the nfvportal guard's nftables tables
# It stays open until the machine is off.
DefaultDependencies=no

[Socket]
ListenNetlink=netfilter 0
SendBuffer=32M
"""
_GUARD_SERVICE: Final = """\
[Unit]
Description=nfvportal guard
DefaultDependencies=no
RequiresMountsFor={tables}
ConditionPathIsDirectory={tables}
Requires={socket}
After={socket}
Wants=network-pre.target
# At shutdown the order is reversed, and nftables.service flushes the ruleset.
Before=network-pre.target nftables.service shutdown.target
Conflicts=shutdown.target
StartLimitIntervalSec=0

[Service]
Type=oneshot
RemainAfterExit=yes
# Each file is one netlink transaction, which needs one write.
ExecStart=/usr/bin/find {tables} -name *{suffix} -exec dd if={{}} bs=32M status=none \\;
ExecStop=-/bin/sh -c "systemctl is-system-running | grep -q stopping || exit 0; \\
    find {tables} -name '*{shutdown_suffix}' -exec dd if={{}} bs=32M status=none ';'"
StandardOutput=socket
StandardError=journal

[Install]
WantedBy=sysinit.target
"""
_NETWORKD: Final = """\
[Network]
ManageForeignRoutes=no
ManageForeignRoutingPolicyRules=no
# Before version 256, systemd ignores this one with a warning.
ManageForeignNextHops=no
"""
_COMMAND: Final = """\
#!/bin/sh
{notice}export PYTHONPATH={archive}
for python in {python} python3; do
    "$python" -P -c 'import nfvportal.agent.command' &&
        exec "$python" -P -m nfvportal.agent.command --folder {folder} "$@"
done
echo "The agent is damaged. Enrol the device again, or uninstall with the portal's copy of agent.zip." >&2
exit 1
"""


@dataclass(frozen=True, slots=True)
class Service:
    """The installation of one agent.

    Args:
        folder: holds the archive, the token and the state.
        root: of the system's files.
    """

    folder: Path
    root: Path = Path("/")

    @property
    def archive(self) -> Path:
        """The agent's code."""
        return self.folder / "agent.zip"

    @property
    def state_dir(self) -> Path:
        """The agent's state."""
        return self.folder / "state"

    @property
    def is_installed(self) -> bool:
        """Whether systemd runs the agent of this folder."""
        with contextlib.suppress(OSError):
            return (self.root / SYSTEMD.relative_to("/")).exists() and (
                f"PYTHONPATH={self.archive}\n" in self._unit.read_text()
            )
        return False

    def install(self, command: list[str]) -> None:
        """Start the agent with this command line, now and at every boot; errors as of ``update``."""
        text = _AGENT_UNIT.format(archive=self.archive, folder=self.folder, command=" ".join(command))
        _write(self._unit, text)
        self.update()
        for action in (["daemon-reload"], ["enable", AGENT], ["restart", AGENT]):
            _systemctl(*action)

    def update(self) -> None:
        """Write what is missing or outdated.

        Raises:
            OSError: a file could not be written, or systemd refused.
        """
        files = {path: text for path, text in self._files().items() if self._is_wanted(path)}
        if self._tables.is_dir() and all(path.exists() and path.read_text() == files[path] for path in files):
            return
        for path, text in files.items():
            _write(path, text)
        _systemctl("daemon-reload")
        _systemctl("enable", guard.SERVICE)
        if (self.root / NETWORK_MANAGER).is_dir():
            with contextlib.suppress(OSError):  # it is not running
                run_command(["nmcli", "general", "reload", "conf"])
        self._tables.mkdir(parents=True, exist_ok=True)

    def release_guard_if_unknown(self) -> None:
        """Remove the guard if the archive is now one from before it; errors as of ``update``."""
        run_command(["sh", "-c", self._release], timeout_s=SYSTEMCTL_TIMEOUT_S)

    def stop(self) -> None:
        """End the agent for good; errors as of ``update``."""
        _systemctl("disable", "--now", AGENT)

    def remove(self) -> None:
        """End the guard, and delete the system's files; errors as of ``update``."""
        if (self.root / UNITS / guard.SERVICE).exists():
            _systemctl("disable", guard.SERVICE)
            _systemctl("stop", guard.SERVICE, GUARD_SOCKET)
        for path in (*self._files(), self._unit):
            path.unlink(missing_ok=True)
            if path.parent.name in (f"{AGENT}.d", "networkd.conf.d"):
                with contextlib.suppress(OSError):  # it has the administrator's files too
                    path.parent.rmdir()
        _systemctl("daemon-reload")

    @property
    def _unit(self) -> Path:
        return self.root / UNITS / AGENT

    @property
    def _tables(self) -> Path:
        return self.state_dir / guard.FOLDER

    @property
    def _release(self) -> str:
        return _RELEASE.format(archive=self.archive, tables=self._tables, socket=GUARD_SOCKET)

    def _is_wanted(self, path: Path) -> bool:
        return path.parent.is_dir() or path.parent != self.root / NETWORK_MANAGER

    def _files(self) -> dict[Path, str]:
        unmanaged = ",".join(f"interface-name:{each}" for each in INTERFACES)
        settings = {
            f"{UNITS}/{AGENT}.d/10-nfvportal.conf": _AGENT_SETTINGS.format(
                guard=guard.SERVICE, open_files=OPEN_FILES, release=self._release
            ),
            f"{UNITS}/{GUARD_SOCKET}": _GUARD_SOCKET,
            f"{UNITS}/{guard.SERVICE}": _GUARD_SERVICE.format(
                tables=self._tables,
                socket=GUARD_SOCKET,
                suffix=guard.SUFFIX,
                shutdown_suffix=guard.SHUTDOWN_SUFFIX,
            ),
            "etc/systemd/networkd.conf.d/10-nfvportal.conf": _NETWORKD,
            "etc/systemd/network/00-nfvportal.network": (
                f"[Match]\nName={' '.join(INTERFACES)}\n\n[Link]\nUnmanaged=yes\n"
            ),
            f"{NETWORK_MANAGER}/10-nfvportal.conf": f"[keyfile]\nunmanaged-devices+={unmanaged}\n",
        }
        paths = {"archive": self.archive, "python": sys.executable, "folder": self.folder}
        command = _COMMAND.format(
            notice=_NOTICE, **{key: shlex.quote(str(path)) for key, path in paths.items()}
        )
        files = {name: _NOTICE + text for name, text in settings.items()}
        return {
            self.root / name: text
            for name, text in (files | {"usr/local/sbin/nfvportal-agent": command}).items()
        }


def service_prepare(archive: Path | None) -> None:
    """Ready the process and the system for an agent that runs from this archive, if any."""
    # After an update, the process still has the limits of the unit that started it.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, OPEN_FILES)), hard))
    if archive and (service := Service(archive.parent)).is_installed:
        try:
            service.update()
        except OSError as error:
            logger.error("could not update the system service: %s", error)


def is_restarting() -> bool | None:
    """Whether systemd stops the agent in order to restart it; ``None`` if systemd has not asked it to stop."""
    if SYSTEMD.exists() and f"/{AGENT}" in Path("/proc/self/cgroup").read_text():
        with contextlib.suppress(OSError):
            job = run_command(["systemctl", "list-jobs", "--no-legend", AGENT], timeout_s=5).split()
            return "stop" not in job if job else None
    return None


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    replace_text(path, text)
    path.chmod(0o755 if text.startswith("#!") else 0o644)


def _systemctl(*words: str) -> None:
    run_command(["systemctl", *words], timeout_s=SYSTEMCTL_TIMEOUT_S)
