"""Copies the active gateway's conntrack table to the other one, so that translated connections survive a takeover.

conntrackd writes straight into the idle gateway's kernel. That gateway sends nothing: its copies expire without
traffic, and their end must not delete the live entries. So the active one also resends its table regularly.
"""

import contextlib
import re
import socket
import time
from math import inf
from pathlib import Path
from typing import Final

from apps.wan.formats.gateway_spec import SYNC_PORT
from apps.wan.standby.agent.tunnel import Ends
from nfvportal.datapath.linux.commands import has_program, run_program
from nfvportal.datapath.linux.daemons import Daemon
from nfvportal.datapath.linux.nftables import NftTable, chain
from nfvportal.datapath.linux.numbers import SYNC_INPUT
from nfvportal.datapath.linux.sysctls import ensure_sysctl

TABLE: Final = "nfvportal_wan_sync"
# Half the kernel's timeout for a UDP flow.
RESEND_EVERY_S: Final = 60.0
# The peer sends a keepalive every second.
SILENCE_S: Final = 12.0
# A gateway that becomes active again must accept sequence numbers that have moved on without it.
LIBERAL: Final = "net/netfilter/nf_conntrack_tcp_be_liberal"
_EVERYTHING: Final = ("0.0.0.0/1", "128.0.0.0/1", "::/1", "8000::/1")
# The index restarts it when its interface is created again.
_SETTINGS: Final = """\
# Interface {index}
Sync {{
  Mode NOTRACK {{
    DisableInternalCache yes
    DisableExternalCache yes
    StartupResync {resync}
  }}
  UDP {{
    IPv4_address {own}
    IPv4_Destination_Address {peer}
    Port {port}
    Interface {interface}
    SndSocketBuffer 16777216
    RcvSocketBuffer 16777216
    Checksum yes
  }}
}}
General {{
  Systemd no
  LockFile {state_dir}/conntrackd-lock.pid
  UNIX {{
    Path {folder}/sync
  }}
  Scheduler {{
    Type RR
    Priority 1
  }}
  NetlinkBufferSize 2097152
  NetlinkBufferSizeMaxGrowth 16777216
  Filter From Userspace {{
    Address Ignore {{
      {ignored}
    }}
  }}
}}
"""


class ConnectionSync:
    """Its calls wait for commands. ``folder`` holds conntrackd's socket."""

    def __init__(self, state_dir: Path, folder: Path) -> None:
        self._state_dir, self._folder = state_dir.absolute(), folder
        self._daemon = Daemon("conntrackd", state_dir, "conntrackd -C {}.conf", forks=False)
        self._table = NftTable(TABLE)
        self._sent_s = self._heard_s = -inf
        self._received_count = 0

    def reconcile(self, lan: Ends, tunnel: Ends | None, *, is_active: bool) -> str:
        """Run conntrackd in the tunnel, else on the LAN; return ``missing``, ``waiting`` or ``working``."""
        if not has_program("conntrackd"):
            return "missing"
        interface, own, peer = tunnel or lan
        if not (own and peer):
            self.stop()
            return "waiting"
        ensure_sysctl(LIBERAL, "1")
        to_us = f"ip daddr {own} udp dport {SYNC_PORT}"
        rules = f'{to_us} iifname "{interface}" ip saddr {peer} accept', f"{to_us} drop"
        self._table.ensure(f"table ip {TABLE} {{\n{chain('input', SYNC_INPUT, *rules)}\n}}\n")
        ignored = ("127.0.0.0/8", "::1", *sorted({own, lan.own} - {""})) if is_active else _EVERYTHING
        settings = _SETTINGS.format(
            resync="no" if is_active else "yes",
            own=own,
            peer=peer,
            port=SYNC_PORT,
            interface=interface,
            index=socket.if_nametoindex(interface),
            state_dir=self._state_dir,
            folder=self._folder,
            ignored="\n      ".join(f"IPv{6 if ':' in each else 4}_address {each}" for each in ignored),
        )
        if settings != self._daemon.settings:
            self._sent_s = self._heard_s = -inf
        self._daemon.reconcile(settings)
        with contextlib.suppress(OSError):  # it is still starting
            self._exchange(time.monotonic(), is_active=is_active)
        return "working" if time.monotonic() - self._heard_s < SILENCE_S else "waiting"

    def stop(self) -> None:
        """End conntrackd."""
        self._daemon.reconcile("")
        self._table.ensure("")

    def _exchange(self, now_s: float, *, is_active: bool) -> None:
        count = sum(map(int, re.findall(r"(\d+) Pckts recv", self._ask("-s"))))
        if count and count != self._received_count:
            is_back, self._heard_s = now_s - self._heard_s >= SILENCE_S, now_s
            if is_active and (is_back or now_s - self._sent_s >= RESEND_EVERY_S):
                self._ask("-B")
                self._sent_s = now_s
        self._received_count = count

    def _ask(self, option: str) -> str:
        return run_program("conntrackd", "-C", str(self._state_dir / "conntrackd.conf"), option)
