"""What the links and gateways of site pairs must be like. ``subnets.py`` checks their virtual subnets."""

from collections import Counter
from collections.abc import Sequence

from django.db.models import Count

from apps.wan.formats.gateway_spec import MAX_PAIRS
from apps.wan.pairs.portal.drafts import Draft
from apps.wan.pairs.portal.models import SitePair, WanLink
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.probe_codec import MAX_LINKS
from nfvportal.plugins import PortUse
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.ports import ports_check


def link_ports_check(draft: Draft) -> None:
    """Refuse added links on ports that another app uses."""
    added = set(draft.links) - {row.link for row in (draft.stored.links.all() if draft.stored else ())}
    for gateway in (draft.pair.gateway_a, draft.pair.gateway_b) if added else ():
        uses = (
            PortUse(end.name) for link in added for end in (link.a, link.b) if end.device_id == gateway.pk
        )
        ports_check("links", gateway, uses, app="wan")


def links_check(drafts: Sequence[Draft]) -> None:
    """Refuse links that their pair cannot have.

    Raises:
        InvalidInputError: names ``links`` or ``links[index]``.
    """
    taken = WanLink.objects.order_by().filter(link__in=[link for draft in drafts for link in draft.links])
    owners = dict(taken.values_list("link", "pair"))
    for pair, links in ((draft.pair, draft.links) for draft in drafts):
        if not 1 <= len(links) <= MAX_LINKS:
            raise InvalidInputError("links", f"must be 1 to {MAX_LINKS} links that end at both gateways")
        for at, link in enumerate(links):
            if {link.a.device_id, link.b.device_id} != {pair.gateway_a_id, pair.gateway_b_id}:
                ends = f"{link.name} connects {link.a.device} and {link.b.device}"
                wanted = f"it must connect {pair.gateway_a} and {pair.gateway_b}"
                raise InvalidInputError(f"links[{at}]", f"{ends}; {wanted}")
            if owners.get(link.pk, pair.pk) != pair.pk:
                owner = SitePair.objects.get(pk=owners[link.pk])
                raise InvalidInputError(f"links[{at}]", f"{link.name} already belongs to site pair {owner}")
            if link in links[:at]:
                raise InvalidInputError(f"links[{at}]", f"{link.name} is listed twice")


def avoids_check(draft: Draft) -> None:
    """Refuse classes of traffic that avoid what is no link of the pair.

    Raises:
        InvalidInputError: names ``class_avoids``.
    """
    names = [link.name for link in draft.links]
    for item in draft.pair.class_avoids:
        if item.partition("=")[2] not in names:
            raise InvalidInputError("class_avoids", f"{item}: the link must be one of {', '.join(names)}")


def capacity_check(field: str, gateways: Sequence[Device]) -> None:
    """Reject more site pairs than an agent accepts: it would reject its whole configuration.

    Args:
        gateways: each as often as it gains a pair.

    Raises:
        InvalidInputError: names ``field``.
    """
    counts = Counter(gateway.pk for gateway in gateways)
    for side in ("gateway_a", "gateway_b") if gateways else ():
        pairs = SitePair.objects.order_by().filter(**{f"{side}__in": list(counts)})
        counts.update(dict(pairs.values_list(side).annotate(Count("pk"))))
    for gateway in gateways:
        if (count := counts[gateway.pk]) > MAX_PAIRS:
            limit = f"{gateway} would have {count:,} site pairs, and a gateway serves at most {MAX_PAIRS:,}"
            raise InvalidInputError(
                field, f"{limit}; distribute the branches over several headquarters gateways"
            )
