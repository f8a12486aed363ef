"""A new branch from one form: site, gateway, links to the headquarters and site pair, all before its gateway exists."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from apps.wan.internet.portal.models import GATEWAY_SETTINGS
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.lan.portal.services import lan_save
from apps.wan.pairs.portal.lines import other_lines, spares_add
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import Subnet, capacity_check, pair_save
from apps.wan.shared.engine.addresses import of_version
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import place
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.inventory.bulk import bulk_changes
from nfvportal.portal.inventory.enrolment import UNNAMED, enrolment_open, enrolments_open
from nfvportal.portal.inventory.models import Device, DeviceKind, Interface, Link, LinkKind, Site
from nfvportal.portal.inventory.services import Actor, entity_save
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


def site_add(*, name: str, title: str = "", actor: Actor) -> tuple[Device, str]:
    """Make a site with its gateway; return it with the code by which a machine becomes that gateway.

    Raises:
        InvalidInputError: the name breaks a limit, or is taken.
    """
    with journal():
        gateway = _gateway_add(name, title, actor)
        return gateway, enrolment_open(device=gateway, actor=actor)


def _gateway_add(name: str, title: str, actor: Actor) -> Device:
    site = entity_save(entity=Site(name=name, title=title), actor=actor)
    if other := Device.objects.filter(name=f"{name}-gw").first():
        raise InvalidInputError("name", f"would name its gateway {other}, like a device at {other.site}")
    return entity_save(
        entity=Device(name=f"{name}-gw", site=site, kind=DeviceKind.GATEWAY, roles=[GATEWAY]), actor=actor
    )


def branch_add(
    *,
    name: str,
    title: str = "",
    headquarters: Device,
    networks: Sequence[str],
    remote_networks: Sequence[str],
    uplinks: Sequence[Uplink],
    actor: Actor,
    lan: Mapping[str, Any] | None = None,
    settings: Mapping[str, Any] | None = None,
) -> tuple[SitePair, str]:
    """Make a branch; return its site pair with the code by which a machine becomes its gateway.

    The gateway's interfaces get their names and addresses when it joins: each is the one in its uplink's network.

    Args:
        networks: prefixes of the branch, better one for each uplink: hosts then use all links at once.
        remote_networks: prefixes that the branch reaches at the headquarters.
        lan: the fields of its first LAN network, with which ``networks`` may be empty.
        settings: further fields of the site pair, and of the gateway's WAN settings.

    Raises:
        InvalidInputError: a field breaks a limit; nothing is kept.
    """
    with bulk_changes():
        pair = _branch_create(
            name=name,
            title=title,
            headquarters=headquarters,
            networks=networks,
            remote_networks=remote_networks,
            uplinks=uplinks,
            actor=actor,
            ports=TunnelPorts(),
            lan=lan,
            settings=settings,
        )
        return pair, enrolment_open(device=pair.gateway_a, actor=actor)


def _branch_create(
    *,
    name: str,
    title: str = "",
    headquarters: Device,
    networks: Sequence[str],
    remote_networks: Sequence[str],
    uplinks: Sequence[Uplink],
    actor: Actor,
    ports: TunnelPorts,
    lan: Mapping[str, Any] | None = None,
    settings: Mapping[str, Any] | None = None,
) -> SitePair:
    gateway = _gateway_add(name, title, actor)
    if twice := [
        port for port, count in Counter(each.over for each in uplinks).items() if port and count > 1
    ]:
        raise InvalidInputError("links", f"{twice[0]} is listed twice")
    try:
        links = [_link(gateway, number, uplink, ports, actor) for number, uplink in enumerate(uplinks, 1)]
        tunnels = [link for link in links if link.tunnel_port]
        lines = {end: other_lines(end) for end in {link.b for link in tunnels}}
        links += [spare for link in tunnels for spare in spares_add(link, lines[link.b], ports, actor)]
    except InvalidInputError as error:
        raise InvalidInputError("links", str(error)) from error
    if lan:
        if any(uplink.over == lan["interface"] for uplink in uplinks):
            raise InvalidInputError("interface", f"{lan['interface']} is an uplink; select a LAN port")
        lan_save(row=LanNetwork(gateway=gateway), fields=lan, actor=actor)
    pair = SitePair(
        name=name.replace(".", "-"),
        gateway_a=gateway,
        gateway_b=headquarters,
        remote_prefixes=list(remote_networks),
        **{name: value for name, value in (settings or {}).items() if name not in GATEWAY_SETTINGS},
    )
    defaults = {*of_version(4, networks)[:1], *of_version(6, networks)[:1]}
    subnets = [Subnet(number, prefix, prefix in defaults) for number, prefix in enumerate(networks, 1)]
    return pair_save(pair=pair, links=links, subnets=subnets, settings=settings, actor=actor)


def branches_add(
    *, branches: Sequence[Mapping[str, Any]], actor: Actor, lines: Sequence[int] = ()
) -> list[tuple[SitePair, str]]:
    """Make many branches, all or none; each has the arguments of ``branch_add``, and gets its result.

    Raises:
        InvalidInputError: names the branch and the field.
    """
    with bulk_changes():
        pairs = list(branches_create(branches=branches, actor=actor, lines=lines))
        codes = enrolments_open(devices=[pair.gateway_a for pair in pairs], actor=actor)
    return list(zip(pairs, codes, strict=True))


def branches_create(
    *, branches: Sequence[Mapping[str, Any]], actor: Actor, lines: Sequence[int] = ()
) -> Iterator[SitePair]:
    """Make branches without enrolment codes, and yield each one's site pair. Call it within ``bulk_changes``.

    Raises:
        InvalidInputError: names the branch and the field, and the branch's line if it came from a table.
    """
    for gateway, count in Counter(branch["headquarters"] for branch in branches).items():
        capacity_check("headquarters", gateway, count)
    ports = TunnelPorts()
    for index, branch in enumerate(branches):
        try:
            yield _branch_create(**branch, actor=actor, ports=ports)
        except InvalidInputError as error:
            where = f"branch {branch['name']}: {input_of(error.field)}"
            raise InvalidInputError(
                place("", lines[index], where) if lines else where, error.limit
            ) from error


def input_of(path: str) -> str:
    """Return the input of a branch that an error is about.

    >>> input_of("virtual_subnets[0].prefix"), input_of("title")
    ('networks', 'title')
    """
    name = path.partition("[")[0]
    return _INPUTS.get(name, name)


def _link(gateway: Device, number: int, uplink: Uplink, ports: TunnelPorts, actor: Actor) -> Link:
    end = entity_save(entity=Interface(device=gateway, name=uplink.over or f"{UNNAMED}{number}"), actor=actor)
    link = Link(
        name=f"{gateway.site.name}-{uplink.over or uplink.headquarters.name}",
        kind=LinkKind.WAN,
        a=end,
        b=uplink.headquarters,
        capacity_bps=uplink.capacity_bps,
        provider=uplink.provider,
        tunnel_port=ports.take(gateway, uplink.headquarters.device) if uplink.over else None,
    )
    return entity_save(entity=link, actor=actor)
