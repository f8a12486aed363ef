"""A new branch from one form: site, gateway, links to the headquarters and site pair, all before its gateway exists."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

from apps.wan.internet.portal.models import GATEWAY_SETTINGS
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.lan.portal.services import lan_rows_save
from apps.wan.pairs.portal.checks import capacity_check
from apps.wan.pairs.portal.drafts import PairChange, Subnet
from apps.wan.pairs.portal.lines import other_lines, spares_of
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pairs_save
from apps.wan.shared.engine.addresses import of_version
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import place
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.inventory.bulk import batch_write, batches, bulk_changes
from nfvportal.portal.inventory.enrolment import UNNAMED, enrolment_open, enrolments_open
from nfvportal.portal.inventory.models import Device, DeviceKind, Interface, Link, LinkKind, Site
from nfvportal.portal.inventory.services import Actor, entities_save
from nfvportal.portal.inventory.tunnel_ports import TunnelPorts

GATEWAY = "wan.gateway"
# The input of a branch, by the field of the object that is made of it.
_INPUTS = {
    "virtual_subnets": "networks",
    "remote_prefixes": "remote_networks",
    "gateway_b": "headquarters",
    "gateway_a": "name",
}


@dataclass(frozen=True, slots=True)
class Uplink:
    """A way from the branch to an interface of the headquarters' gateway.

    ``over`` is the branch gateway's interface to a provider of Internet access: the link gets a tunnel. Empty: both
    gateways are in one network.
    """

    headquarters: Interface
    capacity_bps: int
    provider: str = ""
    over: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Branch:
    """A new branch. Its gateway's interfaces get their addresses when it joins, and those of direct links their names.

    Args:
        networks: prefixes of the branch, better one for each uplink: hosts then use all links at once.
        remote_networks: prefixes that the branch reaches at the headquarters.
        lan: the fields of its first LAN network, with which ``networks`` may be empty.
        settings: further fields of the site pair, and of the gateway's WAN settings.
    """

    name: str
    title: str = ""
    headquarters: Device
    networks: Sequence[str]
    remote_networks: Sequence[str]
    uplinks: Sequence[Uplink]
    lan: Mapping[str, Any] | None = None
    settings: Mapping[str, Any] | None = None


def site_add(*, name: str, title: str = "", actor: Actor) -> tuple[Device, str]:
    """Make a site with its gateway; return it with the code by which a machine becomes that gateway.

    Raises:
        InvalidInputError: the name breaks a limit, or is taken.
    """
    with journal():
        (gateway,) = _gateways_add([Site(name=name, title=title)], actor)
        return gateway, enrolment_open(device=gateway, actor=actor)


def _gateways_add(sites: Sequence[Site], actor: Actor) -> list[Device]:
    entities_save(entities=sites, actor=actor)
    gateways = [
        Device(name=f"{site.name}-gw", site=site, kind=DeviceKind.GATEWAY, roles=[GATEWAY]) for site in sites
    ]
    if other := Device.objects.filter(name__in=[each.name for each in gateways]).first():
        raise InvalidInputError("name", f"would name its gateway {other}, like a device at {other.site}")
    entities_save(entities=gateways, actor=actor)
    return gateways


def branch_add(*, actor: Actor, **branch: Any) -> tuple[SitePair, str]:
    """Make a ``Branch``; return its site pair with the code by which a machine becomes its gateway.

    Raises:
        InvalidInputError: a field breaks a limit; nothing is kept.
    """
    with bulk_changes():
        (pair,) = _create([Branch(**branch)], actor)
        return pair, enrolment_open(device=pair.gateway_a, actor=actor)


def _create(branches: Sequence[Branch], actor: Actor) -> list[SitePair]:
    gateways = _gateways_add([Site(name=each.name, title=each.title) for each in branches], actor)
    branch_of = dict(zip(gateways, branches, strict=True))
    for branch in branches:
        counts = Counter(each.over for each in branch.uplinks)
        if twice := [port for port, count in counts.items() if port and count > 1]:
            raise InvalidInputError("links", f"{twice[0]} is listed twice")
    try:
        links = _links_add(branch_of, actor)
    except InvalidInputError as error:
        raise InvalidInputError("links", str(error)) from error
    lans = {gateway: branch.lan for gateway, branch in branch_of.items() if branch.lan}
    for gateway, lan in lans.items():
        if any(uplink.over == lan["interface"] for uplink in branch_of[gateway].uplinks):
            raise InvalidInputError("interface", f"{lan['interface']} is an uplink; select a LAN port")
    if lans:
        lan_rows_save(
            changes=[(LanNetwork(gateway=gateway), lan) for gateway, lan in lans.items()], actor=actor
        )
    return pairs_save(
        changes=[_pair_of(branch_of[each], each, links[each]) for each in gateways], actor=actor
    )


def _links_add(branch_of: Mapping[Device, Branch], actor: Actor) -> dict[Device, list[Link]]:
    """Add the interfaces and links of new gateways, with spare tunnels to the other lines of their headquarters."""
    ends = [
        (Interface(device=gateway, name=uplink.over or f"{UNNAMED}{number}"), uplink)
        for gateway, branch in branch_of.items()
        for number, uplink in enumerate(branch.uplinks, 1)
    ]
    entities_save(entities=[end for end, _ in ends], actor=actor)
    ports, lines_of = TunnelPorts(), cache(other_lines)
    ports.load(each.device for end, uplink in ends if uplink.over for each in (end, uplink.headquarters))
    links: dict[Device, list[Link]] = {gateway: [] for gateway in branch_of}
    for end, uplink in ends:
        links[end.device].append(_link(end, uplink, ports))
    for own in links.values():
        own += [
            spare for link in own if link.tunnel_port for spare in spares_of(link, lines_of(link.b), ports)
        ]
    entities_save(entities=[link for own in links.values() for link in own], actor=actor)
    return links


def _pair_of(branch: Branch, gateway: Device, links: Sequence[Link]) -> PairChange:
    networks, settings = branch.networks, branch.settings or {}
    pair = SitePair(
        name=branch.name.replace(".", "-"),
        gateway_a=gateway,
        gateway_b=branch.headquarters,
        remote_prefixes=list(branch.remote_networks),
        **{name: value for name, value in settings.items() if name not in GATEWAY_SETTINGS},
    )
    defaults = {*of_version(4, networks)[:1], *of_version(6, networks)[:1]}
    subnets = [Subnet(number, prefix, prefix in defaults) for number, prefix in enumerate(networks, 1)]
    return PairChange(pair, links, subnets, settings)


def branches_add(
    *, branches: Sequence[Mapping[str, Any]], actor: Actor, lines: Sequence[int] = ()
) -> list[tuple[SitePair, str]]:
    """Make many branches, all or none; each has the arguments of ``branch_add``, and gets its result.

    Raises:
        InvalidInputError: names the branch and the field.
    """
    with bulk_changes():
        pairs = [
            pair for batch in branches_create(branches=branches, actor=actor, lines=lines) for pair in batch
        ]
        codes = enrolments_open(devices=[pair.gateway_a for pair in pairs], actor=actor)
    return list(zip(pairs, codes, strict=True))


def branches_create(
    *, branches: Sequence[Mapping[str, Any]], actor: Actor, lines: Sequence[int] = ()
) -> Iterator[list[SitePair]]:
    """Make branches without enrolment codes, and yield the site pairs of each batch. Call it within ``bulk_changes``.

    Raises:
        InvalidInputError: names the branch and the field, and the branch's line if it came from a table.
    """

    def write(indexes: Sequence[int]) -> list[SitePair]:
        return _create([Branch(**branches[index]) for index in indexes], actor)

    def reject(index: int, error: InvalidInputError) -> None:
        where = f"branch {branches[index]['name']}: {input_of(error.field)}"
        raise InvalidInputError(place("", lines[index], where) if lines else where, error.limit) from error

    capacity_check("headquarters", [branch["headquarters"] for branch in branches])
    for batch in batches(range(len(branches))):
        yield batch_write(batch, write, reject)


def input_of(path: str) -> str:
    """Return the input of a branch that an error is about.

    >>> input_of("virtual_subnets[0].prefix"), input_of("title")
    ('networks', 'title')
    """
    name = path.partition("[")[0]
    return _INPUTS.get(name, name)


def _link(end: Interface, uplink: Uplink, ports: TunnelPorts) -> Link:
    return Link(
        name=f"{end.device.site.name}-{uplink.over or uplink.headquarters.name}",
        kind=LinkKind.WAN,
        a=end,
        b=uplink.headquarters,
        capacity_bps=uplink.capacity_bps,
        provider=uplink.provider,
        tunnel_port=ports.take(end.device, uplink.headquarters.device) if uplink.over else None,
    )
