"""Finds the hosts of a site: the gateway's neighbours, and those behind LAN routers that exchange traffic."""

import time
from collections.abc import Collection, Iterator

from apps.wan.formats.lan_spec import MAX_HOSTS
from apps.wan.shared.agent.part import GatewayState
from apps.wan.shared.agent.rows import Row
from apps.wan.shared.agent.uplinks import NOT_LAN
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.datapath.linux.neighbours import NeighbourTables


def seen_hosts(state: GatewayState, active: Collection[str]) -> list[Row]:
    """Return a row for each address. It blocks.

    Args:
        active: the addresses that have just sent and received traffic.
    """
    now_s = int(time.time())
    rows = {
        address: {
            "host_mac": mac,
            "host_address": address,
            "seen_at_s": now_s - int(age_s) * (address not in active),
        }
        for address, mac, age_s in _neighbours(state)
    }
    # A headquarters also counts what its branches send to the Internet.
    others = [each for pair in state.running if pair.side == "b" for each in pair.branch_prefixes]
    routed = (each for each in active if each not in rows and not containing(each, others))
    found = [*rows.values(), *({"host_mac": "", "host_address": each, "seen_at_s": now_s} for each in routed)]
    return found[:MAX_HOSTS]


def _neighbours(state: GatewayState) -> Iterator[tuple[str, str, float]]:
    links = [link for pair in state.running for link in pair.links]
    wan = {link.interface for link in links} | state.uplinks.networks.keys()
    with NeighbourTables() as kernel:
        for interface, address, mac, age_s in kernel.neighbours():
            if interface not in wan and not NOT_LAN.match(interface):
                yield address, mac, age_s
