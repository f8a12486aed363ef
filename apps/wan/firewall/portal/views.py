"""The firewall of a site's gateways, on its tab Security."""

from collections.abc import Iterator
from typing import Final

from django.http import HttpRequest

from apps.wan.firewall.portal.specs import exceptions_of
from apps.wan.formats.lan_spec import HELPERS
from apps.wan.history.portal.models import LanHost
from apps.wan.internet.portal.models import wan_settings_of
from apps.wan.lan.portal.ipv6 import open_ports_panel
from apps.wan.shared.portal.gateway_panels import GatewayPanels, gateway_panels, status_row
from apps.wan.zones.engine.rules import rules_of
from apps.wan.zones.engine.schedules import schedule_text
from apps.wan.zones.portal.remarks import Remarks
from apps.wan.zones.portal.selectors import age_text, rule_hits
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.inventory.models import Site

PRESETS: Final = (
    "Without a matching rule, trusted networks reach everything, Internet-only networks the Internet, and isolated "
    "networks nothing. Other sites reach only trusted networks and forwarded ports."
)


def blocked_hosts(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the hosts that are blocked."""
    return gateway_panels(request, site, _blocked)


def rules(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the zone rules with their hits."""
    return gateway_panels(request, site, _rules)


def inbound(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the exceptions of the firewall towards providers."""
    return gateway_panels(request, site, _inbound)


def forwards(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the port forwards, and the open IPv6 ports."""
    return gateway_panels(request, site, _forwards, open_ports_panel)


def helpers(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the connection helpers."""
    return gateway_panels(request, site, _helpers)


def _rules(own: GatewayPanels) -> SitePanel:
    status, policy = own.status, own.status.settings.zone_policy
    rules = rules_of(policy.rules if policy else ())
    rows, remarks = [], Remarks(status, rules)
    for at, (rule, hits) in enumerate(zip(rules, rule_hits(status, finds_hidden=False), strict=False)):
        services = " ".join(map(str, rule.services)) or "all"
        ends = rule.source, rule.destination, services, schedule_text(rule.schedule) or "always"
        last = age_text(hits["last_hit_at_s"]) if hits["last_hit_at_s"] else ""
        texts = (at + 1, rule.action, *ends, f"{hits['hit_count']:,}", last, remarks.of(at) or rule.comment)
        rows.append([Cell(str(each)) for each in texts])
    edit = ("Edit rules", f"policies/{policy.pk}/") if policy else ("Add rules", "policies/add/")
    doubt = status.unconfirmed.message if status.unconfirmed else status.error
    if not doubt and status.report.networks is None:
        doubt = "The gateway has not confirmed these rules. If this lasts, update its agent."
    zone, has_schedule = own.gateway.site.time_zone, any(rule.schedule for rule in rules)
    if has_schedule and not zone:
        doubt = (
            "The site has no time zone, so of the rules with a schedule only the denials apply, at all times."
        )
    return SitePanel(
        f"Zone policy {policy}" if policy else "Zone policy",
        ("Rule", "Action", "Source", "Destination", "Services", "Schedule", "Hits", "Last hit", "Comment"),
        rows,
        empty="No rules.",
        note=PRESETS + f" Schedules follow the time in {zone}." * bool(zone and has_schedule),
        warning=doubt if rules else "",
        actions=own.actions(edit, ("Select a policy", "settings/policy/"))
        + [Cell("Address and port groups", "/lists/groups/")] * own.can_edit,
    )


def _inbound(own: GatewayPanels) -> SitePanel:
    gateway, settings = own.gateway, own.status.settings
    wan = wan_settings_of(gateway)
    origins = dict.fromkeys(exceptions_of(wan), "Internet access")
    origins |= dict.fromkeys(settings.inbound_exceptions, "Gateway")
    rows = []
    for exception, origin in origins.items():
        accepts = (
            "This source, to the gateway and its site" if "/" in exception else "Any source, to the gateway"
        )
        rows.append([Cell(exception), Cell(accepts), Cell(origin)])
    is_headquarters = gateway.pairs_b.exists()
    remote = "Remote prefixes behind its uplink also reach the branches. " if is_headquarters else ""
    ports = "are closed to providers too" if wan.is_managed else "are not filtered"
    doubt = own.status.unconfirmed.message if own.status.unconfirmed else own.status.error
    if not (
        is_headquarters or wan.pk or hasattr(gateway, "kept_firewall") or own.status.networks or settings.pk
    ):
        doubt = "The firewall starts with the gateway's first uplink or network."
    return SitePanel(
        "Inbound firewall",
        ("Exception", "Accepts", "Set by"),
        rows,
        "No exceptions.",
        note="From providers, the gateway forwards only replies, published ports and these exceptions. "
        f"{remote}Its own ports {ports}.",
        warning=doubt,
        actions=own.actions(("Edit exceptions", "settings/inbound/")),
    )


def _forwards(own: GatewayPanels) -> SitePanel:
    rows = [
        status_row(
            own.link(row.name, f"forwards/{row.pk}/"),
            own.status.forward(row),
            row.only_on or row.get_via_display(),
            f"{row.get_protocol_display()} {row.ports}",
            f"{row.target}:{row.target_port or row.ports}",
            ", ".join(row.sources) or "any",
        )
        for row in own.gateway.port_forwards.all()
    ]
    rows += (
        status_row(
            own.link("1:1 NAT", f"addresses/{row.pk}/"),
            own.status.public_address(row),
            row.address,
            row.open_ports,
            row.host,
            "any",
        )
        for row in own.gateway.public_addresses.exclude(open_ports="")
    )
    columns = ("Name", "State", "Public address", "Ports", "Target", "Sources", "Details")
    return SitePanel(
        "Port forwards",
        columns,
        rows,
        "No port forwards.",
        actions=own.actions(("Add port forward", "forwards/add/")),
    )


def _blocked(own: GatewayPanels) -> SitePanel:
    entries = own.status.settings.blocked_hosts
    known = LanHost.objects.filter(gateway=own.gateway, key__in=entries)
    hosts = {host.key: Cell(str(host), host.get_absolute_url()) for host in known}
    return SitePanel(
        "Blocked hosts",
        ("Address", "Host"),
        [[Cell(each), hosts.get(each, Cell(""))] for each in entries],
        "None. Choose Block on a host's page.",
        actions=own.actions(("Edit blocked hosts", "settings/blocked/")),
    )


def _helpers(own: GatewayPanels) -> SitePanel:
    names = own.status.settings.connection_helpers
    return SitePanel(
        "Connection helpers",
        ("Protocol", "Control port"),
        [[Cell(name.upper()), Cell(str(HELPERS[name][1]))] for name in names],
        "None. Active FTP, TFTP, and some SIP and PPTP clients need one to pass NAT.",
        actions=own.actions(("Edit helpers", "settings/helpers/")),
    )
