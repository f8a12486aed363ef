"""Drops what the gateway forwards to a blocked MAC address, as it leaves a LAN interface.

A chain's NAT works below the IP stack, so zones see only its public address. Every frame that a chain delivers, also
of an offloaded flow, passes the egress hook afterwards.
"""

import logging
import socket
from typing import Final

from apps.wan.formats.lan_spec import is_mac
from apps.wan.zones.agent.rules import Site
from apps.wan.zones.engine.rules import ZONES
from nfvportal.datapath.linux.nftables import NftTable, chain, listed
from nfvportal.datapath.linux.numbers import BLOCKED_HOSTS_EGRESS

logger = logging.getLogger(__name__)
TABLE: Final = "nfvportal_wan_blocked"


class BlockedFrames:
    """Keeps the table. A kernel may reject it, but then it runs no routed chain either."""

    def __init__(self) -> None:
        self._table = NftTable(TABLE)
        self._rejected = ""

    def ensure(self, site: Site | None) -> None:
        """Install the rules of a site, or remove them. It blocks."""
        text = _table_of(site) if site else ""
        try:
            self._table.ensure(text)
        except OSError as error:
            if not text:
                raise
            if text != self._rejected:
                logger.warning("a block does not cover hosts behind a chain's NAT: %s", error)
            self._rejected = text


def _table_of(site: Site) -> str:
    macs = list(filter(is_mac, site.lan.blocked_hosts))
    if not macs:
        return ""
    rules = (
        f"ether daddr != {listed(macs)} accept",
        'tcp flags rst accept comment "the rejection of a denied packet"',
        "meta protocol ip fib saddr type != local drop",
        "ip6 saddr != fe80::/10 fib saddr type != local drop",
    )
    chains = [
        chain(f"to_lan{at}", BLOCKED_HOSTS_EGRESS.on(name), *rules) for at, name in enumerate(_lans(site))
    ]
    return "\n".join([f"table netdev {TABLE} {{", *chains, "}\n"]) if chains else ""


def _lans(site: Site) -> list[str]:
    """Never an uplink: a host could have the provider's router blocked by forging its MAC address."""
    links = [link for pair in site.pairs for link in pair.links]
    uplinks = {link.interface for link in links} | {link.tunnel.underlay for link in links if link.tunnel}
    seen = {interface for interface, _ in site.blocked_addresses}
    present = {name for _, name in socket.if_nameindex()}
    return sorted((site.lan.devices(*ZONES) | (seen - uplinks)) & present)
