"""What hosts and the lab's senders shall do: functions of the database, see ``inventory/desired.py``."""

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_interface, ip_network
from typing import Any

from django.db.models import Q
from django.template.defaultfilters import pluralize

from apps.wan.formats.host_settings import SettingsFile, host_settings
from apps.wan.gateway.portal.specs import Address, addresses_of, ipv4_of, pair_pages, pairs_of_device
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.demo.demo import is_traffic_heavy
from nfvportal.portal.inventory.desired import Spec, Words
from nfvportal.portal.inventory.models import Device, Interface

Network = IPv4Network | IPv6Network
SUBFLOW_LIMIT = 8  # of the kernel, for endpoints and subflows alike

# TABLE: demo traffic: name, kind, protocol, port, and what else its sender needs. Multipath TCP is for WAN-aware hosts.
TRAFFIC: tuple[tuple[str, str, str, int, dict[str, Any]], ...] = (
    ("bulk", "bulk", "mptcp", 5001, {}),
    ("request", "request", "mptcp", 5002, {"interval_ms": 100}),
    ("voice", "voice", "udp", 5003, {"interval_ms": 20, "message_bytes": 172}),
    ("legacy", "bulk", "tcp", 5004, {"rate_bps": 1_000_000}),
)
# TABLE: what senders do instead while nobody watches the demo. A burst uses all subflows; a low rate only the fastest.
TRICKLE: dict[str, dict[str, Any]] = {
    "bulk": {"message_bytes": 300_000, "interval_ms": 5000},
    "request": {"interval_ms": 2000},
    "voice": {"interval_ms": 1000},
    "legacy": {"rate_bps": 4000},
}


def host_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``wan.host``: an address in every virtual subnet of its site; ``None`` without site pairs.

    Where only remote prefixes are, the host needs no address, but accepts the subflows of those that have them.
    Complexity: a constant number of queries; they read the addresses of one site.

    Raises:
        InvalidInputError: the host has no address in any virtual subnet, would get another's, or has no gateway there.
    """
    limits = {"subflow_limit": SUBFLOW_LIMIT, "add_addr_accepted": SUBFLOW_LIMIT}
    at_site = VirtualSubnet.objects.filter(pair__gateway_a__site=device.site_id)
    at_site = at_site.filter(Q(origin=VirtualSubnet.USER) | Q(is_default=True))
    subnets = {ip_network(row.prefix): row for row in at_site.select_related("pair__gateway_a")}
    if not subnets:
        is_remote = SitePair.objects.filter(gateway_b__site=device.site_id).exists()
        return {"addresses": [], **limits} if is_remote else None
    networks = list(subnets)[:SUBFLOW_LIMIT]
    site: dict[Device, list[Interface]] = {}
    for interface in Interface.objects.filter(device__site=device.site_id).select_related("device"):
        site.setdefault(interface.device, []).append(interface)
    for lan in LanNetwork.objects.filter(gateway__site=device.site_id).select_related("gateway"):
        site.setdefault(lan.gateway, []).append(lan.as_interface())
    name, own = _host_addresses(device, site.get(device, []), networks)
    _check_free(device, own, site, networks)
    addresses: dict[int, dict[str, Any]] = {}
    for address in own:
        row = subnets[address.network]
        index = row.index if row.index not in addresses else max(addresses) + 1  # of a second site pair
        gateway = _address_in(address.network, row.pair.gateway_a, site.get(row.pair.gateway_a, []))
        addresses[index] = {"index": index, "address": str(address), "gateway": gateway}
    return {"interface": name, "addresses": list(addresses.values()), **limits}


def host_files(device: Device) -> list[SettingsFile]:
    """Return the files that let a host use all links without our agent.

    Raises:
        InvalidInputError: it has no address in a virtual subnet of its site, or that site is in no site pair.
    """
    spec = host_spec(device)
    if spec is None:
        raise InvalidInputError(f"device {device.name}", "must be at a site of a site pair")
    lists = SitePair.objects.filter(gateway_a__site=device.site_id).values_list("name_servers", flat=True)
    return host_settings(spec, list(dict.fromkeys(server for servers in lists for server in servers)))


def host_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``wan.host`` in words. One query."""
    if spec is None:
        return Words("Not configured: its site belongs to no site pair")
    pages = pair_pages(pairs_of_device(device).values_list("name", flat=True))
    text = f"Host of {len(pages)} site pair{pluralize(pages)}"
    pages["agentless configuration"] = f"/wan/hosts/{device.name}/"
    if not spec["addresses"]:
        return Words(f"{text}, accepts MPTCP subflows from other sites", pages)
    addresses = [one["address"].partition("/")[0] for one in spec["addresses"]]
    count = f"{len(addresses)} address{pluralize(addresses, 'es')}"
    return Words(f"{text}, with {count} for Multipath TCP ({', '.join(addresses)})", pages)


def _host_addresses(
    host: Device, interfaces: Iterable[Interface], networks: Sequence[Network]
) -> tuple[str, list[Address]]:
    """Return the host's interface and its address in each network: everywhere the number that it has in the first."""
    for interface in interfaces:
        for own in sorted(addresses_of(interface), key=lambda address: address.version):
            home = next((network for network in networks if own.ip in network), None)
            if home is None:
                continue
            number = int(own.ip) - int(home.network_address)
            if small := [network for network in networks if number >= network.num_addresses - 1]:
                words = f"has host number {number} in {home}, which does not fit in {small[0]}"
                raise InvalidInputError(f"device {host.name}", words)
            return interface.name, [
                ip_interface(f"{network[number]}/{network.prefixlen}") for network in networks
            ]
    words = f"needs an address in one of its site's virtual subnets: {', '.join(map(str, networks))}"
    raise InvalidInputError(f"device {host.name}", words)


def _check_free(
    host: Device,
    own: Iterable[Address],
    site: Mapping[Device, Sequence[Interface]],
    networks: Sequence[Network],
) -> None:
    """Refuse addresses that another device of the site has, or gets in the same way."""
    wanted = {address.ip for address in own}
    for device, interfaces in site.items():
        taken = {address.ip for interface in interfaces for address in addresses_of(interface)}
        if "wan.host" in device.roles:
            with contextlib.suppress(InvalidInputError):  # that device's own problem
                taken |= {address.ip for address in _host_addresses(device, interfaces, networks)[1]}
        if device != host and (both := sorted(wanted & taken, key=int)):
            words = (
                f"would get {both[0]}, which conflicts with {device.name}; change the address of one of them"
            )
            raise InvalidInputError(f"device {host.name}", words)


def _address_in(network: Network, gateway: Device, interfaces: Iterable[Interface]) -> str:
    for interface in interfaces:
        for address in addresses_of(interface):
            if address.ip in network:
                return str(address.ip)
    raise InvalidInputError(f"device {gateway.name}", f"needs an address in {network}")


def traffic_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``lab.traffic``: hosts of side ``a`` send what they can, the first of side ``b`` receives.

    Raises:
        InvalidInputError: there is no receiving host, or a host has no address.
    """
    at_site = Q(gateway_a__site=device.site_id) | Q(gateway_b__site=device.site_id)
    pair = SitePair.objects.filter(at_site).select_related("gateway_b").first()
    if pair is None:
        return None
    receivers = Device.objects.filter(site=pair.gateway_b.site_id, roles__contains=["lab.traffic"])
    receiver = receivers.first()
    if receiver is None:
        raise InvalidInputError(
            "lab.traffic", f"needs a receiver: a device of {pair.gateway_b.site} with this role"
        )
    address = _first_ip(receiver)
    flows = [
        {
            "name": name,
            "kind": kind,
            "protocol": protocol,
            "address": address,
            "port": port,
            **more,
        }
        for name, kind, protocol, port, more in TRAFFIC
    ]
    pace = {} if is_traffic_heavy("lab.traffic") else {"is_trickle": True}
    if device == receiver:
        return {"flows": [{**flow, "part": "receiver"} for flow in flows], **pace}
    if device.site_id == receiver.site_id:
        return None
    is_aware = "wan.host" in device.roles
    if pace:
        flows = [{**flow, **TRICKLE[flow["name"]]} for flow in flows]
    sender = {"part": "sender", "local_address": _first_ip(device)}
    own = [{**flow, **sender} for flow in flows if (flow["protocol"] == "mptcp") == is_aware]
    return {"flows": own, **pace}


def traffic_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``lab.traffic`` in words."""
    if spec is None:
        return Words("Idle: its site has no demo traffic")
    flows = spec["flows"]
    verb = "Receives" if any(flow["part"] == "receiver" for flow in flows) else "Sends"
    names = ", ".join(flow["name"] for flow in flows)
    return Words(f"{verb} {len(flows)} flow{pluralize(flows)} of demo traffic: {names}")


def _first_ip(device: Device) -> str:
    addresses = [address for interface in device.interfaces.all() for address in ipv4_of(interface)]
    if not addresses:
        raise InvalidInputError(f"device {device.name}", "needs an IPv4 address in the inventory")
    return str(addresses[0].ip)
