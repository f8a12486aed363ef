"""Checks public addresses, and what port forwards and networks say about them and about uplinks.

Each function raises ``InvalidInputError``, which names the field.
"""

from ipaddress import IPv4Address

from apps.wan.formats.gateway_spec import parse_unicast
from apps.wan.formats.lan_spec import (
    MAX_FORWARDS,
    MAX_PUBLIC_ADDRESSES,
    MAX_SOURCE_PREFIXES,
    PROTOCOLS,
    PROVIDERS,
    parse_open_ports,
)
from apps.wan.forwards.portal.specs import sources_of
from apps.wan.internet.portal.models import WanSettings
from apps.wan.lan.engine.values import parse_range
from apps.wan.lan.portal.models import DhcpReservation, LanNetwork, LanSettings, PortForward, PublicAddress
from apps.wan.lan.portal.specs import site_prefixes
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.standby.portal.shared_addresses import shared_addresses
from apps.wan.uplinks.portal.models import uplink_networks
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.groups import PORTS
from nfvportal.common.inputs.records import address
from nfvportal.common.inputs.values import quoted
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.lists.groups import groups_required

MAX_OPEN_IN_ALL = MAX_FORWARDS // 2


def public_address_clean(row: PublicAddress) -> None:
    """Check a further address of an uplink."""
    gateway = row.gateway
    row.address = parse_unicast("address", address(4)("address", row.address.strip().removesuffix("/32")))
    _way_check("uplink", gateway, row.uplink, uplinks_only=True)
    if not any(each.is_managed for each in WanSettings.objects.filter(gateway=gateway)):
        raise InvalidInputError("", "needs managed Internet access at this site; set it on the WAN tab")
    held = [*(one for each in gateway.interfaces.all() for one in each.addresses), *shared_addresses(gateway)]
    routers = gateway.interfaces.values_list("router", flat=True)
    if row.address in (*(each.partition("/")[0] for each in held), *routers):
        raise InvalidInputError("address", "is the gateway's own address, or its provider's router")
    _provider_network_check(row)
    if network := containing(
        row.address, [one for each in gateway.lan_networks.all() for one in each.prefixes]
    ):
        raise InvalidInputError("address", f"is in the site's network {network}")
    others = list(gateway.public_addresses.exclude(pk=row.pk))
    if len(others) >= MAX_PUBLIC_ADDRESSES:
        raise InvalidInputError(
            "gateway", f"can have at most {MAX_PUBLIC_ADDRESSES} further public addresses"
        )
    if any(each.address == row.address for each in others):
        raise InvalidInputError("address", f"{gateway} has this address already")
    stored = PublicAddress.objects.filter(pk=row.pk).first()
    if stored and stored.address != row.address:
        unused_check(stored, "address")
    row.open_ports = parse_open_ports("open_ports", row.open_ports)
    if sum(len(each.port_ranges) for each in (row, *others)) > MAX_OPEN_IN_ALL:
        raise InvalidInputError("open_ports", f"a site can have at most {MAX_OPEN_IN_ALL:,} of them")
    if row.host:
        row.host = address(4)("host", row.host.strip())
        target_check("host", row)
        unused_check(row, "host")
        if twin := next(
            (each for each in others if (each.host, each.uplink) == (row.host, row.uplink)), None
        ):
            raise InvalidInputError("host", f"has the address {twin} on {row.uplink} already")
    elif row.open_ports:
        raise InvalidInputError("open_ports", "needs a host; for ports of several hosts, add port forwards")


def _provider_network_check(row: PublicAddress) -> None:
    """Check an address against the networks that the gateway's uplinks are known to be in."""
    address = IPv4Address(row.address)
    for name, own in uplink_networks(row.gateway):
        if address not in own.network:
            continue
        if name != row.uplink:
            raise InvalidInputError("uplink", f"{address} is in the network {own.network} of {name}")
        is_reserved = own.network.prefixlen < 31 and address in (own.network[0], own.network[-1])
        if address == own.ip or is_reserved:
            limit = f"must not be the gateway's address, or the first or last of {own.network}"
            raise InvalidInputError("address", limit)


def is_dynamic(gateway_name: str, host: str) -> bool:
    """Whether an address is in a DHCP range of a gateway, and not reserved."""
    networks = LanNetwork.objects.filter(gateway__name=gateway_name, has_dhcp=True)
    ranges = (map(IPv4Address, parse_range("", each.dhcp_range, each.address)) for each in networks)
    return any(first <= IPv4Address(host) <= last for first, last in ranges) and not (
        DhcpReservation.objects.filter(gateway__name=gateway_name, address=host).exists()
    )


def unused_check(row: PublicAddress, field: str = "") -> None:
    """Check that no port forward or network uses an address."""
    if forward := PortForward.objects.filter(gateway=row.gateway, only_on=row.address).first():
        raise InvalidInputError(field, f"the port forward {forward} uses {row.address}")
    for exits in LanSettings.objects.filter(gateway=row.gateway).values_list("exits", flat=True):
        for name, _, way in (each.partition("=") for each in exits):
            if way == row.address:
                raise InvalidInputError(field, f"the network {name} uses {row.address}")


def target_check(field: str, row: PortForward | PublicAddress) -> None:
    """Check the host that a row publishes. An inactive row can still be edited."""
    host, gateway = getattr(row, field), row.gateway
    known = [
        *site_prefixes([gateway.site.name])[gateway.site.name],
        *(each.prefix for each in gateway.static_routes.all()),
    ]
    if not containing(host, known) and not type(row).objects.filter(pk=row.pk, **{field: host}).exists():
        listed = ", ".join(list(dict.fromkeys(known))[:8]) or "it has none"
        raise InvalidInputError(field, f"must be in a network of this site ({listed})")
    if any(host == each.address.partition("/")[0] for each in gateway.lan_networks.all()):
        raise InvalidInputError(field, "is the gateway itself; open its ports with an inbound exception")


def only_on_clean(row: PortForward) -> None:
    """Check the uplink or address of a forward."""
    row.only_on = row.only_on.strip()
    if row.only_on and row.via != PROVIDERS:
        raise InvalidInputError("only_on", "must be empty for a forward at the headquarters")
    if row.only_on and not PortForward.objects.filter(pk=row.pk, only_on=row.only_on).exists():
        _way_check("only_on", row.gateway, row.only_on)


def exits_clean(row: LanSettings) -> None:
    """Check the new items of ``exits``. The others stay, also after their network or uplink is gone."""
    stored = LanSettings.objects.filter(pk=row.pk).values_list("exits", flat=True).first() or ()
    names = [each.partition("=")[0] for each in row.exits]
    for name, _, way in (each.partition("=") for each in row.exits if each not in stored):
        if not row.gateway.lan_networks.filter(name=name).exists() or names.count(name) > 1:
            limit = "must be a network of this site that is listed once, as in guests=wan2"
            raise InvalidInputError("exits", f"{quoted(name)} {limit}")
        _way_check("exits", row.gateway, way)


def forward_groups_check(row: PortForward) -> None:
    """Check the groups of a forward as they are now."""
    ports = {each for each in row.references if each.startswith(PORTS)}
    groups = {
        **groups_required("ports", ports),
        **groups_required("sources", row.references - ports, takes_names=False),
    }
    if row.sources and not 1 <= len(sources_of(row, groups)) <= MAX_SOURCE_PREFIXES:
        raise InvalidInputError("sources", f"must have from 1 to {MAX_SOURCE_PREFIXES:,} IPv4 prefixes")
    for member in groups.get(row.ports, ()):
        if member.partition(":")[0] not in PROTOCOLS[row.protocol]:
            raise InvalidInputError("protocol", f"does not include {member} of {row.ports}")


def _way_check(field: str, gateway: Device, way: str, *, uplinks_only: bool = False) -> None:
    ways = list(gateway.uplinks.values_list("interface__name", flat=True))
    if not uplinks_only:
        ways += gateway.public_addresses.filter(host="").values_list("address", flat=True)
    if way not in ways:
        kinds = "an uplink" if uplinks_only else "an uplink, or a further public address without 1:1 NAT"
        raise InvalidInputError(
            field, f"{quoted(way)} must be {kinds} ({', '.join(ways[:8]) or 'the site has none'})"
        )
