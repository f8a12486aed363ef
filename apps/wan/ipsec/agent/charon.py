"""The gateway's own instance of strongSwan. It reads nothing in ``/etc``, and gets its keys through its socket."""

import socket
import time
from pathlib import Path
from typing import Final

from apps.wan.formats.ipsec_spec import IKE_PORTS
from apps.wan.ipsec.agent.vici import Vici
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import find_program, require_program
from nfvportal.datapath.linux.daemons import Daemon
from nfvportal.datapath.linux.numbers import IPSEC_USERSPACE_RULE, IPSEC_USERSPACE_TABLE

PROGRAM: Final = "charon-systemd"
PLUGIN_FOLDER: Final = Path("/usr/lib/ipsec/plugins")
PLUGIN_PACKAGES: Final = {
    "openssl": "libstrongswan-standard-plugins",
    "kernel-libipsec": "libcharon-extra-plugins",
}
START_WITHIN_S, RESPOND_WITHIN_S = 120.0, 1.0
# A request is given up after 10 s.
SETTINGS: Final = """\
charon-systemd {{
  load_modular = no
  load = random nonce x509 constraints pubkey pkcs1 pkcs8 pem openssl hmac kdf {esp}kernel-netlink socket-default vici
  install_routes = no
  install_virtual_ip = no
  routing_table = {table}
  routing_table_prio = {rule}
  retransmit_timeout = 2
  retransmit_base = 1
  retransmit_tries = 4
  journal {{
    default = 0
  }}
  plugins {{
    vici {{
      socket = unix://{socket}
    }}
  }}
}}
"""


class Charon:
    """Starts and stops the IKE daemon, which outlives the agent. Methods block."""

    def __init__(self, state_dir: Path) -> None:
        self._folder = state_dir
        self.socket = state_dir.absolute() / "charon.vici"
        self._starting_since_s: float | None = None

    def start(self, *, is_userspace: bool) -> bool:
        """Have it run, and return whether it is ready. The other parts must not wait for that.

        Args:
            is_userspace: whether it encrypts packets itself. It then insists on routes, which get an unused table.

        Raises:
            InvalidInputError: the device lacks a package, or has another IKE daemon.
            OSError: it does not start.
        """
        require_program(PROGRAM)
        daemon = self._daemon(find_program(PROGRAM))
        was_running = daemon.is_running
        if not was_running:
            _require_plugins("openssl", *["kernel-libipsec"] * is_userspace)
            _require_ports()
        settings = SETTINGS.format(
            esp="kernel-libipsec " * is_userspace,
            table=IPSEC_USERSPACE_TABLE if is_userspace else 0,
            rule=IPSEC_USERSPACE_RULE,
            socket=self.socket,
        )
        if (not was_running or daemon.settings != settings) and self._starting_since_s is None:
            self._starting_since_s = time.monotonic()
        daemon.reconcile(settings)
        if self._starting_since_s is None or self.responds():
            self._starting_since_s = None
            return True
        if time.monotonic() > self._starting_since_s + START_WITHIN_S:
            raise OSError("strongSwan does not start; see the system log")
        return False

    def responds(self) -> bool:
        """Whether it takes commands."""
        try:
            with Vici(self.socket, RESPOND_WITHIN_S) as vici:
                vici.call("version")
        except OSError:
            return False
        return True

    def stop(self) -> None:
        """End it. It deletes its tunnels at both ends."""
        self._starting_since_s = None
        self._daemon(PROGRAM).reconcile("")

    def _daemon(self, program: str) -> Daemon:
        # The program ignores its argument, by which the next agent recognises it.
        return Daemon(
            "charon", self._folder, f"env STRONGSWAN_CONF={{}}.conf {program} {{}}.conf", forks=False
        )


def _require_plugins(*names: str) -> None:
    for name in names if PLUGIN_FOLDER.is_dir() else ():
        if not (PLUGIN_FOLDER / f"libstrongswan-{name}.so").exists():
            raise InvalidInputError(
                "", f"strongSwan lacks its plugin {name}: install {PLUGIN_PACKAGES[name]}"
            )


def _require_ports() -> None:
    """Two instances of strongSwan would share their ports without an error."""
    for port in IKE_PORTS:
        with socket.socket(type=socket.SOCK_DGRAM) as trial:
            try:
                trial.bind(("", port))
            except OSError as error:
                limit = f"another program uses UDP port {port}: stop the system's own IPsec service"
                raise InvalidInputError("", limit) from error
