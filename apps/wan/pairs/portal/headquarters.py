"""Adds a backup headquarters to a branch."""

from collections.abc import Sequence

from apps.wan.gateway.portal.specs import interfaces_of, proxy_addresses
from apps.wan.internet.portal.specs import is_internet_link
from apps.wan.pairs.portal.lines import other_lines, spares_of
from apps.wan.pairs.portal.mapping import end_at
from apps.wan.pairs.portal.models import PAIR_SETTINGS, SitePair
from apps.wan.pairs.portal.services import alternatives_of, pair_save
from apps.wan.routing.portal.models import GatewayRouting
from apps.wan.routing.portal.services import routing_save
from apps.wan.uplinks.portal.models import PROVIDER_FIELDS
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.bulk import bulk_changes
from nfvportal.portal.inventory.models import Interface, Link
from nfvportal.portal.inventory.services import Actor, entity_save
from nfvportal.portal.inventory.tunnel_ports import TunnelPorts


def headquarters_add(
    *, first: SitePair, endpoint: Interface, remote_prefixes: Sequence[str], actor: Actor
) -> SitePair:
    """Give a branch one more headquarters, after those that it has, with a tunnel over each of its Internet uplinks.

    Args:
        first: the site pair whose settings the new one gets.
        endpoint: the public interface of the new headquarters' gateway.

    Raises:
        InvalidInputError: names the field; nothing is kept.
    """
    branch, hub = first.gateway_a, endpoint.device
    if hub == branch or branch.pairs_a.filter(gateway_b=hub).exists():
        raise InvalidInputError(
            "endpoint", f"{branch} already has a site pair with {hub}; give that one a rank"
        )
    uplinks = [row.link for row in first.links.all() if is_internet_link(row.link) and not row.is_spare]
    if not uplinks:
        raise InvalidInputError(
            "", f"site pair {first} has no Internet link; add the backup's site pair under Settings"
        )
    with bulk_changes():
        first.headquarters_rank = first.headquarters_rank or 1
        first = pair_save(pair=first, actor=actor)
        _routing_copy(first, endpoint, actor)
        ports, links, spares = TunnelPorts(), {}, list[Link]()
        for old in uplinks:
            link = Link(
                name=f"{old.name}-{hub.site.name}",
                kind=old.kind,
                a=end_at(old, branch.pk),
                b=endpoint,
                tunnel_port=ports.take(branch, hub),
                **{name: getattr(old, name) for name in PROVIDER_FIELDS},
            )
            links[old.name] = entity_save(entity=link, actor=actor)
            spares += (
                entity_save(entity=each, actor=actor)
                for each in spares_of(link, other_lines(endpoint), ports)
            )
        avoids = (item.partition("=") for item in first.class_avoids)
        pair = SitePair(
            name=f"{first.name}-{hub.site.name}".replace(".", "-"),
            gateway_a=branch,
            gateway_b=hub,
            remote_prefixes=list(remote_prefixes),
            headquarters_rank=1 + max(each.headquarters_rank for each in (first, *alternatives_of(first))),
            class_avoids=[f"{name}={links[link].name}" for name, _, link in avoids if link in links],
            **{name: getattr(first, name) for name, each in PAIR_SETTINGS.items() if not each.is_individual},
        )
        pair.has_tcp_proxy = pair.has_tcp_proxy and _can_proxy(pair, first)
        try:
            return pair_save(pair=pair, links=[*links.values(), *spares], actor=actor)
        except InvalidInputError as error:
            if not error.field.endswith(".prefix"):
                raise
            limit = f"the branch's network {error.limit.partition(';')[0]}; renumber one of them"
            raise InvalidInputError("endpoint", limit) from error


def _can_proxy(pair: SitePair, first: SitePair) -> bool:
    """Whether the backup has an address for the TCP proxy. One without it is still better than no backup."""
    try:
        proxy_addresses(pair, [row.prefix for row in first.subnets.all()], interfaces_of([pair]))
    except InvalidInputError:
        return False
    return True


def _routing_copy(first: SitePair, endpoint: Interface, actor: Actor) -> None:
    """Connect the branches of a headquarters that has none yet, if the first one does."""
    hub, routings = endpoint.device, GatewayRouting.objects
    if (
        routings.filter(gateway=first.gateway_b_id, connects_branches=True).exists()
        and not hub.pairs_b.exists()
    ):
        routing = routings.filter(gateway=hub).first() or GatewayRouting(gateway=hub)
        routing_save(routing=routing, fields={"connects_branches": True}, actor=actor)
