"""The interfaces of remote access.

The rest of the gateway sees the devices as the hosts of an ordinary Ethernet network, so that zones, chains, DNS and
usage need nothing special. That network is on a veth pair. Rules at its far end move packets to and from the WireGuard
interfaces, before the IP stack sees them. Both ends have one MAC address and use no ARP, so each takes every frame.

    nfvremote <-veth-> nfvremote-end <-rules-> nfvremote-0, nfvremote-1 <-WireGuard-> devices
"""

from collections.abc import Collection, Sequence
from socket import if_nametoindex
from typing import Final

from apps.wan.formats.remote_spec import HIDDEN_PREFIX, MTU_BYTES, REMOTE_INTERFACE, Listener
from apps.wan.shared.agent import wireguard
from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.datapath.linux.nftables import NftTable, chain, named_set
from nfvportal.datapath.linux.numbers import REMOTE_INGRESS
from nfvportal.datapath.linux.sysctls import ensure_sysctl, read_sysctl

TABLE: Final = "nfvportal_wan_remote"
FAR_END: Final = f"{HIDDEN_PREFIX}end"
_MAC: Final = "02:6e:66:76:00:01"


def tunnel_of(slot: int) -> str:
    """Return the WireGuard interface of a listener."""
    return f"{HIDDEN_PREFIX}{slot}"


class RemoteInterfaces:
    """Its calls wait for commands. Errors as of ``Part.reconcile``."""

    def __init__(self) -> None:
        self._table = NftTable(TABLE)

    def ensure(self, listeners: Sequence[Listener], *, has_network: bool) -> None:
        """Make the interfaces and rules exist that a network and its listeners need, and no others."""
        tunnels = [tunnel_of(each.slot) for each in listeners]
        wanted = [*tunnels, *(FAR_END, REMOTE_INTERFACE) * has_network]
        self._create(wanted, tunnels)
        self._table.ensure(_rules(listeners) if has_network else "")
        with Netlink() as kernel:
            links = kernel.links()
        for name in links.keys() & {FAR_END, tunnel_of(0), tunnel_of(1)} - set(wanted):
            _ip("delete", name)
        for name in (each for each in wanted if not links[each].is_up or links[each].mtu_bytes != MTU_BYTES):
            if read_sysctl(setting := f"net/ipv6/conf/{name}/disable_ipv6"):
                ensure_sysctl(setting, "1")
            _ip("set", name, "arp", "off", "mtu", str(MTU_BYTES), "up")

    @staticmethod
    def _create(wanted: Collection[str], tunnels: Collection[str]) -> None:
        with Netlink() as kernel:
            missing = set(wanted) - kernel.links().keys()
        if FAR_END in missing:
            peer = "peer", "name", FAR_END, "address", _MAC
            _ip("add", REMOTE_INTERFACE, "address", _MAC, "type", "veth", *peer)
        for name in missing.intersection(tunnels):
            wireguard.create(name, is_urgent=False)


def _rules(listeners: Sequence[Listener]) -> str:
    """The first listener gets all addresses that no other has."""
    parts, towards = [], []
    for at, each in reversed(list(enumerate(listeners))):
        name, devices = tunnel_of(each.slot), f"devices{each.slot}"
        parts.append(chain(f"from{each.slot}", REMOTE_INGRESS.on(name), _forward(FAR_END), "drop"))
        if at:
            parts.append(named_set(devices, "ipv4_addr", [peer.address for peer in each.peers]))
        towards.append(f"ip daddr @{devices} " * bool(at) + _forward(name))
    parts.append(chain("to_devices", REMOTE_INGRESS.on(FAR_END), *towards, "drop"))
    return "\n".join([f"table netdev {TABLE} {{", *parts, "}\n"])


def _forward(name: str) -> str:
    """The kernel keeps the index, so the rule must change with it. Without ARP, the next hop has no effect."""
    return f"meta protocol ip fwd ip to 169.254.0.1 device {if_nametoindex(name)}"


def _ip(verb: str, name: str, *words: str) -> None:
    run_program("ip", "link", verb, "dev" if verb != "add" else "name", name, *words)
