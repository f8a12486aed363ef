"""Notices with which other branches the site's hosts exchange traffic."""

import socket
import time
from collections.abc import Collection, Iterator
from typing import Final

from apps.wan.formats.direct_spec import DIRECT_INTERFACE, DIRECT_PORT, MAX_WANTED, REFLECTOR_PORT, DirectSpec
from apps.wan.shared.agent.nft import interface_set, prefix_set
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.datapath.linux.nftables import chain, named_set
from nfvportal.datapath.linux.numbers import DIRECT_FORWARD, DIRECT_INPUT, DIRECT_LOG_GROUP

TABLE: Final = "nfvportal_wan_direct"
# The prefixes of logged packets.
SENT, RECEIVED, REFLECTION = "sent", "received", "reflection"
WANTED_FOR_S: Final = 60.0
_CLAMP: Final = "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu"


def direct_rules(spec: DirectSpec, links: Collection[str]) -> str:
    """Return the table. It logs one packet per remote host, several times in each idle period."""
    if not spec.others:
        return ""
    limits = f"size 4096; flags dynamic, timeout; timeout {min(30, spec.idle_s // 4)}s"
    logs = (
        f"{interface} @links ip {end} @others ip {end} != @noticed limit rate 20/second burst 40 packets "
        f'add @noticed {{ ip {end} }} log prefix "{prefix}" group {DIRECT_LOG_GROUP}'
        for interface, end, prefix in (("oifname", "daddr", SENT), ("iifname", "saddr", RECEIVED))
    )
    parts = (
        interface_set("links", [*links, DIRECT_INTERFACE]),
        prefix_set("others", 4, spec.others),
        prefix_set("own", 4, spec.prefixes),
        named_set("noticed", f"ipv4_addr; {limits}", ()),
        chain(
            "forward",
            DIRECT_FORWARD,
            f'iifname "{DIRECT_INTERFACE}" ip daddr != @own drop comment "a direct tunnel leads only to this site"',
            *(f'{side} "{DIRECT_INTERFACE}" {_CLAMP}' for side in ("iifname", "oifname")),
            *logs,
        ),
        chain(
            "input",
            DIRECT_INPUT,
            f"udp sport {REFLECTOR_PORT} udp dport {DIRECT_PORT} limit rate 5/second "
            f'log prefix "{REFLECTION}" group {DIRECT_LOG_GROUP}',
        ),
    )
    return "\n".join([f"table ip {TABLE} {{", *parts, "}\n"])


class Demand:
    """When each peer last had traffic, and the remote hosts that belong to no peer."""

    def __init__(self) -> None:
        self._spec = DirectSpec()
        self._used_s: dict[int, float] = {}
        self._wanted_s: dict[str, float] = {}

    def follow(self, spec: DirectSpec) -> None:
        """Take a spec. A new peer counts as just used."""
        self._spec = spec
        self._used_s = {each.number: self._used_s.get(each.number, time.monotonic()) for each in spec.peers}
        self._wanted_s = {host: at_s for host, at_s in self._wanted_s.items() if not self._owner(host)}

    def take(self, packet: bytes, prefix: str) -> None:
        """Take a logged packet."""
        host = socket.inet_ntoa(packet[16:20] if prefix == SENT else packet[12:16])
        if number := self._owner(host):
            self._used_s[number] = time.monotonic()
        elif len(self._wanted_s) < MAX_WANTED:
            self._wanted_s.setdefault(host, time.monotonic())

    def wanted(self) -> list[str]:
        """Return the hosts to name to the portal."""
        since_s = time.monotonic() - WANTED_FOR_S
        self._wanted_s = {host: at_s for host, at_s in self._wanted_s.items() if at_s > since_s}
        return list(self._wanted_s)

    def idle(self) -> Iterator[int]:
        """Yield the numbers of the peers without recent traffic."""
        since_s = time.monotonic() - self._spec.idle_s
        return (number for number, at_s in self._used_s.items() if at_s < since_s)

    def _owner(self, host: str) -> int:
        return next((each.number for each in self._spec.peers if containing(host, each.prefixes)), 0)
