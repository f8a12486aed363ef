"""Runs dhcpcd on one uplink, to ask for a prefix and for nothing else. Sources: dhcpcd(8), dhcpcd.conf(5)."""

import contextlib
import shutil
import signal
import socket
import time
from pathlib import Path
from typing import Final

from apps.wan.formats.lan_spec import REQUESTED_LENGTH
from apps.wan.lan.agent.delegation.leases import Lease, parse_lease
from nfvportal.datapath.linux.commands import has_program, run_program
from nfvportal.datapath.linux.daemons import Daemon

# Its folders are private, or it would hand its work to a dhcpcd of the system. Its helper processes survive a crash and
# keep the port, so the shell stays as the first process of a namespace whose end takes them all.
_SCRIPT: Final = (
    'mkdir -p /run/dhcpcd && mount -t tmpfs tmpfs /run/dhcpcd && mount --bind "$1" /var/lib/dhcpcd && '
    'PATH=$PATH:/usr/sbin dhcpcd --nobackground -qq --config "$2" -- "$3"; exit'
)
_UNSHARE: Final = ("unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", _SCRIPT, "sh")
_SETTINGS: Final = ("ipv6only", "noipv6rs", "noconfigure", 'script ""')
# RFC 6355.
_DUID_UUID: Final = "0004"


class DelegationClient:
    """The client of the uplink that a folder is named after. It never releases its prefix. Its calls block."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._uplink = folder, folder.name
        self._written: tuple[float, bytes] = (0, b"")
        self._lease: Lease | None = None
        self._until_s = 0.0
        command = (*_UNSHARE, str(folder.absolute()), "{}.conf", self._uplink)
        self._daemon = Daemon("dhcpcd", folder, command, forks=False, stop_signal=signal.SIGKILL)

    def keep(self, client_id: str, number: int) -> str:
        """Have it run; return why it cannot. Errors as of ``Daemon.reconcile``."""
        if not has_program("dhcpcd"):
            return "the gateway lacks the package dhcpcd-base"
        if all(name != self._uplink for _, name in socket.if_nameindex()):
            return f"{self._uplink} is missing"
        if not self._daemon.is_running and self._is_port_taken():
            return f"another DHCPv6 client runs on {self._uplink}; turn that one off"
        self._folder.mkdir(parents=True, exist_ok=True)
        duid = bytes.fromhex(_DUID_UUID + client_id).hex(":")
        self._daemon.reconcile(
            "\n".join([*_SETTINGS, f"duid {duid}", f"ia_pd {number}/::/{REQUESTED_LENGTH}", ""])
        )
        return ""

    def remove(self) -> None:
        """End it, and delete its lease."""
        if self._folder.exists():
            self._daemon.reconcile("")
            shutil.rmtree(self._folder)

    def prefix(self) -> str:
        """Return the delegated prefix; empty without one. It stays valid while the line is down."""
        written = self._read()
        if written is None:
            return ""
        if written[1] and written != self._written:  # the file is empty while dhcpcd writes it
            self._written, self._lease = written, parse_lease(written[1])
            # On the monotonic clock: after a boot, the wall clock may jump by years.
            age_s = max(0.0, time.time() - written[0])
            self._until_s = time.monotonic() - age_s + (self._lease.valid_s if self._lease else 0)
        return self._lease.prefix if self._lease and time.monotonic() < self._until_s else ""

    def _read(self) -> tuple[float, bytes] | None:
        for path in self._folder.glob("*.lease6"):
            with contextlib.suppress(FileNotFoundError):
                message = path.read_bytes()
                return path.stat().st_mtime, message
        return None

    def _is_port_taken(self) -> bool:
        sockets = run_program("ss", "--no-header", "-6", "-uln", "sport = :546").splitlines()
        return any(
            place in each for each in sockets for place in (f"%{self._uplink}:546", "[::]:546", "*:546")
        )
