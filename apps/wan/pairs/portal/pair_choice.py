"""Which site pair a site's page shows. A branch may have several, and a headquarters has thousands."""

from collections.abc import Iterator
from typing import Final

from django.db.models import Q, QuerySet
from django.http import HttpRequest

from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.selectors import pair_list
from apps.wan.shared.portal.gateway_panels import focus_of
from apps.wan.shared.portal.kernel_warnings import pair_warnings
from nfvportal.plugins import Cell, SiteBlock
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.config.section import object_url
from nfvportal.portal.inventory.models import Site

# More pairs are offered as suggestions for a text field.
MAX_BUTTONS, MAX_SUGGESTIONS = 6, 100
STYLE: Final = "css/wan.css"
CONTROLS_SCRIPT: Final = "js/wan/controls.js"


def pair_in_focus(request: HttpRequest, site: Site) -> SitePair | None:
    """Return a row of ``pair_list``: the one in the address, else a branch's first or a headquarters' only one."""
    name = _name_in_focus(request, site)
    return pair_list().filter(name=name).first() if name else None


def choice(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the control that selects a pair, where a site has several."""
    names = list(_pairs_at(site).values_list("name", flat=True)[:MAX_SUGGESTIONS])
    if len(names) > 1:
        chosen = _name_in_focus(request, site)
        context = {
            "names": names,
            "chosen": chosen,
            "has_buttons": len(names) <= MAX_BUTTONS,
            "unknown": "" if chosen else focus_of(request),
        }
        yield SiteBlock("wan/site/choice.html", context, styles=[STYLE])


def kernel_lacks(pair: SitePair) -> dict[str, list[str]]:
    """Return feature -> warnings that the kernels of a pair's gateways cannot run it."""
    warnings = pair_warnings(pair, registry().apps["wan"].kernel_needs)
    return {need.removeprefix("wan."): list(texts) for need, texts in warnings.items()}


def edit_action(request: HttpRequest, pair: SitePair, text: str, part: str, back: str) -> list[Cell]:
    """Return the button that opens a part of a pair's form, for administrators."""
    url = object_url("wan.site_pairs", pair.pk, part=part, back=back)
    return [Cell(text, url)] if has_role(request.user, Role.ADMIN) else []


def _pairs_at(site: Site) -> QuerySet[SitePair]:
    gateways = list(site.devices.filter(roles__contains=["wan.gateway"]).values_list("pk", flat=True))
    pairs = SitePair.objects.filter(Q(gateway_a__in=gateways) | Q(gateway_b__in=gateways))
    return pairs.order_by("headquarters_rank", "name")


def _name_in_focus(request: HttpRequest, site: Site) -> str:
    pairs, wanted = _pairs_at(site), focus_of(request)
    if wanted and pairs.filter(name=wanted).exists():
        return wanted
    if own := pairs.filter(gateway_a__site=site).values_list("name", flat=True).first():
        return own
    served = list(pairs.values_list("name", flat=True)[:2])
    return served[0] if len(served) == 1 else ""
