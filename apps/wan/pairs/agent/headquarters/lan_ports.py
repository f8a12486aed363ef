"""Whether a headquarters gateway is still connected to the networks that branches reach through it."""

import contextlib
from collections.abc import Collection
from pathlib import Path

from apps.wan.formats.pair_spec import TUNNEL_NAME
from apps.wan.shared.agent.uplinks import NOT_LAN
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from nfvportal.agent.files import read_json, replace_json
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import Netlink


class LanPorts:
    """A file records the addresses of each connected interface: network managers remove them with the carrier."""

    def __init__(self, state_dir: Path) -> None:
        self._record = state_dir / "lan-ports.json"
        self._addresses: dict[str, list[str]] = {}
        self._connected: set[str] = set()
        with contextlib.suppress(InvalidInputError):
            self._addresses = read_json(self._record, {})

    def read(self) -> None:
        """Read the state of all interfaces except tunnels."""
        with Netlink() as kernel:
            held, links = kernel.addresses(0), kernel.links()
        names = {
            link.index: name
            for name, link in links.items()
            if link.has_carrier and not (name == "lo" or TUNNEL_NAME.fullmatch(name) or NOT_LAN.match(name))
        }
        addresses = {name: each for name, each in self._addresses.items() if name in links}
        addresses |= {name: [] for name in names.values()}
        for each in held:
            if each.oif in names:
                addresses[names[each.oif]].append(each.address.partition("/")[0])
        self._connected = set(names.values())
        if addresses != self._addresses:
            self._addresses = addresses
            with contextlib.suppress(OSError):  # a full disk must not prevent a takeover
                replace_json(self._record, addresses)

    def unplugged(self, prefixes: Collection[str]) -> list[str]:
        """Return the interfaces that have an address in some prefixes, if none of them has a carrier."""
        own = [each for each in prefixes if not is_default_route(each)]
        ports = [
            name for name, held in self._addresses.items() if any(containing(each, own) for each in held)
        ]
        return ports if self._connected.isdisjoint(ports) else []
