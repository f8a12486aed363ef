"""What a gateway's resolver tells each network, on the tab Security."""

from collections.abc import Iterator
from typing import Final

from django.http import HttpRequest

from apps.wan.formats.lan_spec import LanSpec
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.lan.engine.name_access import Access, name_access
from apps.wan.lan.portal.specs import groups_of, site_prefixes
from apps.wan.shared.engine.addresses import EVERYWHERE
from apps.wan.shared.portal.gateway_panels import GatewayPanels, gateway_panels
from apps.wan.zones.engine.rules import rules_of
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.site_networks import name_filters

WORDS: Final = {
    Access.NONE: "none",
    Access.INTERNAL: "internal only",
    Access.PUBLIC: "public only",
    Access.ALL: "all",
}
NOTE: Final = (
    "A host gets the names that its zone and rules let it reach, and a blocked host none. "
    "Where a web filter applies, hosts cannot use other name servers on the Internet."
)


def dns_by_network(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the names that each network gets, and whether a web filter applies to them."""
    return gateway_panels(request, site, _panel)


def _panel(own: GatewayPanels) -> SitePanel:
    status, policy = own.status, own.status.settings.zone_policy
    rules, has_resolver = rules_of(policy.rules if policy else ()), status.settings.has_resolver
    sites = site_prefixes({name for rule in rules for name in rule.source[1:] if rule.source.kind == "site"})
    filters = name_filters({own.gateway.pk: {row.name: row.current_prefixes for row in status.networks}}).get(
        own.gateway.pk, ()
    )
    names, rows = LanSpec(sites=sites, groups=groups_of(rules)), []
    for row in status.networks if has_resolver else ():
        neighbours = [
            each.prefixes[0] for each in status.networks if each.device == row.device and each != row
        ]
        access = name_access(row.name, row.zone, row.prefixes, rules, names, neighbours)
        access.pop(EVERYWHERE[6], None)  # no host is configured to query from such an address
        others = "; ".join(f"{prefix}: {WORDS[each]}" for prefix, each in access.items() if prefix)
        if row.interface == REMOTE_INTERFACE:
            access[""] |= Access.PUBLIC
            others = "Also internal names, for the people whom a rule lets into the site"
        is_filtered = any(row.name in each.allowed for each in filters)
        rows.append(
            [
                Cell(row.name),
                Cell(WORDS[access[""]], detail=others),
                Cell("applies" if is_filtered else "none"),
            ]
        )
    doubt = status.unconfirmed.message if status.unconfirmed else status.error
    if filters and not has_resolver:
        doubt = "Without the gateway's resolver, ECH and shared connections get around the web filter."
    empty = "No networks." if has_resolver else "The gateway's resolver is off."
    return SitePanel(
        "DNS by network",
        ("Network", "Names", "Web filter"),
        rows,
        empty,
        note=NOTE,
        warning=doubt if filters else "",
    )
