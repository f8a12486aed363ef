"""Creates the VLANs and addresses of LAN networks. A file records them, so that the system's are never removed."""

import contextlib
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

from apps.wan.formats.lan_spec import Network
from apps.wan.shared.engine.addresses import version_of
from nfvportal.agent.files import read_json, replace_json
from nfvportal.datapath.linux.commands import CommandError, run_program
from nfvportal.datapath.linux.neighbours import announce_address
from nfvportal.datapath.linux.netlink import Link, Netlink
from nfvportal.datapath.linux.repairs import record_check
from nfvportal.datapath.linux.sysctls import ensure_sysctl, read_sysctl

LOOPBACK: Final = "lo"
Place = tuple[str, str]


class LanInterfaces:
    """Its calls wait for commands."""

    def __init__(self, state_dir: Path) -> None:
        self._record = state_dir / "lan.json"
        # Announced in the last pass. Once more, in case the first was lost or a switch had not learned the port yet.
        self._announced: list[Place] = []

    def ensure(
        self, networks: Collection[Network], addresses: Collection[Place], shared: Collection[Place]
    ) -> dict[str, dict[str, object]]:
        """Make the networks' interfaces exist and hold these addresses; return the state of each network.

        Args:
            addresses: interface, and address with length.
            shared: those that keepalived has taken over.

        Raises:
            OSError: the record cannot be written, or something of ours cannot be removed.
        """
        record = read_json(self._record, {})
        if not (networks or record):
            return {}
        vlans, owned = set(record.get("vlans", ())), {tuple(each) for each in record.get("addresses", ())}
        wanted_vlans = {network.device for network in networks if network.vlan}
        links, held = _read()
        for interface, address in owned.intersection(held).difference(addresses, shared):
            _ip("address", "delete", address, "dev", interface)
        for name in (vlans & links.keys()) - wanted_vlans:
            _ip("link", "delete", "dev", name)
        links, held = _read()
        missing = [place for place in addresses if place not in held]
        # Before they exist, or a crash would leave them without an owner.
        kept_vlans, new_vlans = vlans & wanted_vlans, wanted_vlans - links.keys()
        kept_addresses = owned.intersection(addresses)
        self._store(record, kept_vlans | new_vlans, kept_addresses.union(missing))
        problems = {network.name: _ensure_link(network, links) for network in networks}
        links, _ = _read()
        for place in self._announced:
            announce_address(*place)
        failed = self._add([place for place in missing if place[0] in links])
        for place in (place for place in addresses if place[0] in links and place not in failed):
            record_check(f"address {place[1]} of {place[0]}", place, is_intact=place not in missing)
        return {
            network.name: {
                "has_carrier": network.device in links and links[network.device].has_carrier,
                "problem": problems[network.name]
                or next(filter(None, (failed.get((network.device, each)) for each in network.addresses)), ""),
            }
            for network in networks
        }

    def release_others(self, kept: Collection[str]) -> None:
        """Remove our addresses from all other interfaces. Errors as of ``ensure``."""
        owned = read_json(self._record, {}).get("addresses", ())
        if gone := {(interface, address) for interface, address in owned if interface not in kept}:
            for interface, address in gone & _read()[1]:
                _ip("address", "delete", address, "dev", interface)

    def _add(self, places: Iterable[Place]) -> dict[Place, str]:
        failed, self._announced = {}, []
        for interface, address in places:
            # The kernel never selects an address of this scope as a source, also not for NAT.
            flags = (
                ["scope", "host"] if interface == LOOPBACK else ["nodad"] if version_of(address) == 6 else []
            )
            try:
                _ip("address", "replace", address, "dev", interface, *flags)
            except CommandError as error:
                failed[interface, address] = f"{interface} cannot have the address {address}: {error.reason}"
            else:
                self._announced += [] if interface == LOOPBACK else [(interface, address.partition("/")[0])]
        for place in self._announced:
            announce_address(*place)
        return failed

    def _store(self, before: object, vlans: Iterable[str], addresses: Iterable[Iterable[str]]) -> None:
        record = {"vlans": sorted(vlans), "addresses": sorted(map(list, addresses))}
        if not any(record.values()):
            self._record.unlink(missing_ok=True)
        elif record != before:
            replace_json(self._record, record)


def _read() -> tuple[dict[str, Link], set[Place]]:
    with Netlink() as kernel:
        links = kernel.links()
        names = {link.index: name for name, link in links.items()}
        return links, {(names.get(each.oif, ""), each.address) for each in kernel.addresses(0)}


def _ensure_link(network: Network, links: dict[str, Link]) -> str:
    """Create a network's VLAN, and enable it and its port; return what prevents that."""
    if (port := links.get(network.interface)) is None:
        return f"interface {network.interface} does not exist: connect it, or correct the network"
    if port.master and not network.vlan:
        master = next((name for name, link in links.items() if link.index == port.master), port.master_kind)
        return f"interface {network.interface} is a port of {master}: use that interface"
    try:
        if network.device not in links:
            _ip(
                "link",
                "add",
                "link",
                port.name,
                "name",
                network.device,
                "type",
                "vlan",
                "id",
                str(network.vlan),
            )
        _ignore_advertisements(network.device)
        for name in dict.fromkeys((port.name, network.device)):
            if name not in links or not links[name].is_up:
                _ip("link", "set", "dev", name, "up")
    except CommandError as error:
        if "Unknown device type" in error.reason:
            return "the kernel has no VLAN interfaces (module 8021q)"
        return f"{network.device} cannot be set up: {error.reason}"
    return ""


def _ignore_advertisements(interface: str) -> None:
    """Otherwise any host could become the gateway's IPv6 router. Also remove what the kernel has learned there."""
    setting = f"net/ipv6/conf/{interface}/accept_ra"
    if read_sysctl(setting) not in ("", "0"):
        ensure_sysctl(setting, "0")
        with contextlib.suppress(CommandError):
            _ip("-6", "route", "flush", "dev", interface, "protocol", "ra")
            _ip("-6", "address", "flush", "dev", interface, "dynamic", "mngtmpaddr")


def _ip(*words: str) -> None:
    run_program("ip", *words)
