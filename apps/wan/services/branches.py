"""A new branch from one form: site, gateway, links to the headquarters and site pair, all before its gateway exists."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from django.db import transaction

from apps.wan.engine.addresses import of_version
from apps.wan.models import SitePair
from apps.wan.services.pairs import Subnet, pair_save
from nfvportal.inventory.enrolment import UNNAMED, enrolment_open
from nfvportal.inventory.models import TUNNEL_PORTS, Device, DeviceKind, Interface, Link, LinkKind, Site
from nfvportal.inventory.services import Actor, entity_save
from nfvportal.lib.errors import InvalidInputError

GATEWAY = "wan.gateway"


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
    with transaction.atomic():
        site = entity_save(entity=Site(name=name, title=title), actor=actor)
        gateway = Device(name=f"{name}-gw", site=site, kind=DeviceKind.GATEWAY, roles=[GATEWAY])
        gateway = entity_save(entity=gateway, actor=actor)
        return gateway, enrolment_open(device=gateway, actor=actor)


def branch_add(
    *,
    name: str,
    title: str = "",
    headquarters: Device,
    networks: Sequence[str],
    remote_networks: Sequence[str],
    uplinks: Sequence[Uplink],
    actor: Actor,
) -> tuple[SitePair, str]:
    """Make a branch; return its site pair with the code by which a machine becomes its gateway.

    The gateway's interfaces get their names and addresses when it joins: each is the one in its uplink's network.

    Args:
        networks: prefixes of the branch, better one for each uplink: hosts then use all links at once.
        remote_networks: prefixes that the branch reaches at the headquarters.

    Raises:
        InvalidInputError: a field breaks a limit; nothing is kept.
    """
    with transaction.atomic():
        gateway, code = site_add(name=name, title=title, actor=actor)
        links = [_link(gateway, number, uplink, actor) for number, uplink in enumerate(uplinks, 1)]
        pair = SitePair(
            name=name.replace(".", "-"),
            gateway_a=gateway,
            gateway_b=headquarters,
            remote_prefixes=list(remote_networks),
        )
        defaults = {*of_version(4, networks)[:1], *of_version(6, networks)[:1]}
        subnets = [Subnet(number, prefix, prefix in defaults) for number, prefix in enumerate(networks, 1)]
        return pair_save(pair=pair, links=links, subnets=subnets, actor=actor), code


def branches_add(*, branches: Sequence[Mapping[str, Any]], actor: Actor) -> list[tuple[SitePair, str]]:
    """Make many branches, all or none; each has the arguments of ``branch_add``.

    Raises:
        InvalidInputError: names the branch and the field.
    """
    made = []
    with transaction.atomic():
        for branch in branches:
            try:
                made.append(branch_add(**branch, actor=actor))
            except InvalidInputError as error:
                raise InvalidInputError(f"branch {branch['name']}: {error.field}", error.limit) from error
    return made


def _link(gateway: Device, number: int, uplink: Uplink, actor: Actor) -> Link:
    end = entity_save(entity=Interface(device=gateway, name=uplink.over or f"{UNNAMED}{number}"), actor=actor)
    link = Link(
        name=f"{gateway.site.name}-{uplink.over or uplink.headquarters.name}",
        kind=LinkKind.WAN,
        a=end,
        b=uplink.headquarters,
        capacity_bps=uplink.capacity_bps,
        provider=uplink.provider,
        tunnel_port=_free_port() if uplink.over else None,
    )
    return entity_save(entity=link, actor=actor)


def _free_port() -> int:
    """Return the lowest port that no tunnel has."""
    taken = set(Link.objects.exclude(tunnel_port=None).values_list("tunnel_port", flat=True))
    if port := next((port for port in TUNNEL_PORTS if port not in taken), None):
        return port
    raise InvalidInputError("links", f"no tunnel port is free: all {len(TUNNEL_PORTS)} are in use")
