"""The tabs that ``wan`` adds to the page of a site with a gateway."""

import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final
from urllib.parse import urlencode

from django.utils.text import capfirst

from apps.wan.engine.internet_policy import HEADQUARTERS
from apps.wan.engine.lan_values import parse_range
from apps.wan.engine.site_prefixes import containing
from apps.wan.engine.zones import TRUSTED, ZoneRule, rules_of
from apps.wan.formats.lan_spec import HELPERS
from apps.wan.models import GatewayRouting, SitePair
from apps.wan.models.history import DeniedConnection, LanHost
from apps.wan.selectors.firewall import age_text, log_panel, rule_hits
from apps.wan.selectors.lan import LanStatus, Status
from apps.wan.selectors.pair_lines import rate_text, size_text
from apps.wan.specs.internet import effective_mode, uses_mode
from apps.wan.views.wan_tab import gateway_panel, settings_panel, uplinks_panel
from nfvportal.plugins import Cell, SitePanel, SiteTab
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.inventory.models import Site

MAX_GATEWAYS: Final = 4
MAX_ROWS: Final = 500
PRESETS: Final = (
    "Without a matching rule, trusted networks reach everything, Internet-only networks the Internet, and isolated "
    "networks nothing. Other sites reach only trusted networks and forwarded ports."
)
CHAIN_NOTE: Final = "A service chain at this site inspects the networks that its attachment point selects."
TITLES: Final = {
    "wan": "WAN",
    "networks": "Networks",
    "dhcp": "DHCP and DNS",
    "firewall": "Firewall",
    "usage": "Usage",
}


def site_tabs(site: Site, user: AnyUser) -> list[SiteTab]:
    """Return the tabs. Each has the panels of all gateways of the site, which usually has one."""
    rows = site.devices.filter(roles__contains=["wan.gateway"], stands_by=None).defer("capabilities", "note")
    gateways = list(
        rows.select_related("standby__device", "lan_settings__zone_policy", "lan_report")[:MAX_GATEWAYS]
    )
    panels: dict[str, list[SitePanel]] = {tab: [] for tab in TITLES}
    for gateway in gateways:
        for tab, panel in _Panels(LanStatus(gateway), can_edit=has_role(user, Role.ADMIN)).all():
            panels[tab].append(
                replace(panel, title=f"{panel.title} of {gateway}") if len(gateways) > 1 else panel
            )
    return [SiteTab(tab, TITLES[tab], each) for tab, each in panels.items() if each]


class _Panels:
    """The panels of one gateway. Only administrators get links to the forms."""

    def __init__(self, status: LanStatus, *, can_edit: bool) -> None:
        self._status, self._gateway, self._can_edit = status, status.gateway, can_edit
        self._reservations = list(status.gateway.dhcp_reservations.all())

    def all(self) -> Iterator[tuple[str, SitePanel]]:
        """Yield each panel with its tab."""
        yield "networks", self._networks()
        yield from (("dhcp", each) for each in (self._leases(), self._reserved(), self._dns()))
        yield from (
            ("firewall", each)
            for each in (self._rules(), self._blocked(), self._forwards(), self._helpers(), self._log())
        )
        if pairs := list(
            self._gateway.pairs_a.select_related("gateway_b__site").order_by("headquarters_rank", "pk")
        ):
            yield "wan", uplinks_panel(self._gateway, can_edit=self._can_edit)
            yield "wan", self._headquarters(pairs)
            yield "wan", settings_panel(pairs, can_edit=self._can_edit)
        yield "wan", gateway_panel(self._gateway, can_edit=self._can_edit)
        yield from (("usage", each) for each in self._usage())

    def _link(self, text: str, path: str) -> Cell:
        return Cell(text, f"/wan/gateways/{self._gateway.name}/{path}" if self._can_edit else "")

    def _actions(self, *links: tuple[str, str]) -> list[Cell]:
        return [self._link(*each) for each in links if self._can_edit]

    def _networks(self) -> SitePanel:
        status, rows = self._status, []
        for row in status.networks:
            dhcp = " to ".join(parse_range("", row.dhcp_range, row.address)) if row.has_dhcp else "off"
            addresses = ", ".join(filter(None, (row.address, row.address6)))
            texts = (row.device, addresses, row.get_zone_display(), dhcp)
            rows.append(_row(self._link(row.name, f"networks/{row.pk}/"), status.network(row), *texts))
        return SitePanel(
            "Networks",
            ("Network", "State", "Interface", "Gateway address", "Zone", "DHCP", "Details"),
            rows,
            note=CHAIN_NOTE if len({row.device for row in status.networks}) > 1 else "",
            empty="No networks. The gateway's own system configures its LAN.",
            warning=status.error and f"{self._gateway} reports: {status.error}",
            actions=self._actions(("Add network", "networks/add/")),
        )

    def _leases(self) -> SitePanel:
        status, reserved, rows = self._status, {row.mac for row in self._reservations}, []
        leases = status.leases()
        for lease in leases[:MAX_ROWS]:
            own = next((row for row in status.networks if containing(lease["address"], row.prefixes)), None)
            # A host chooses its name, and that of a reservation is valid in the whole site.
            network, name = own.name if own else "", lease["name"] if own and own.zone == TRUSTED else ""
            query = urlencode({"mac": lease["mac"], "address": lease["address"], "name": name})
            action = (
                self._link("Reserve", f"reservations/add/?{query}")
                if network and self._can_edit
                else Cell("")
            )
            left = _duration(lease["expires_at_s"] - time.time())
            texts = (lease["address"], lease["name"], lease["mac"], network, left)
            rows.append([*map(Cell, texts), Cell("reserved") if lease["mac"] in reserved else action])
        return SitePanel(
            "Leases",
            ("Address", "Name", "MAC address", "Network", "Expires in", "Reservation"),
            rows,
            empty="No leases.",
            note=f"The first {MAX_ROWS} of {len(leases):,}; the API lists all."
            if len(leases) > MAX_ROWS
            else "",
            warning=""
            if status.is_online or not rows
            else "The gateway is offline, so this list may be stale.",
        )

    def _reserved(self) -> SitePanel:
        served = {row.prefixes[0]: row.name for row in self._status.networks if row.has_dhcp}
        rows = [
            [
                self._link(row.address, f"reservations/{row.pk}/"),
                *map(
                    Cell,
                    (
                        row.name,
                        row.mac,
                        served.get(containing(row.address, served), "none, so it is inactive"),
                    ),
                ),
            ]
            for row in self._reservations[:MAX_ROWS]
        ]
        actions = self._actions(("Add reservation", "reservations/add/"))
        return SitePanel(
            "Reservations",
            ("Address", "Name", "MAC address", "Network"),
            rows,
            "No reservations.",
            actions=actions,
        )

    def _dns(self) -> SitePanel:
        settings = self._status.settings
        resolver = (
            "off"
            if not settings.has_resolver
            else "on"
            if self._status.networks
            else "starts with the first network"
        )
        texts = (
            resolver,
            settings.domain,
            ", ".join(settings.name_servers) or "automatic",
            ", ".join(settings.forwarded_domains),
        )
        columns = ("Resolver", "Local domain", "Name servers", "Forwarded domains")
        return SitePanel(
            "DNS", columns, [list(map(Cell, texts))], actions=self._actions(("Edit DNS", "settings/dns/"))
        )

    def _rules(self) -> SitePanel:
        status, policy = self._status, self._status.settings.zone_policy
        rules = rules_of(policy.rules if policy else ())
        named = {name for rule in rules for name in rule.names("site")}
        sites = set(Site.objects.filter(name__in=named).values_list("name", flat=True))
        rows = []
        for rule, hits in zip(rules, rule_hits(status), strict=False):
            ends = rule.source, rule.destination, " ".join(map(str, rule.services)) or "all"
            last = age_text(hits["last_hit_at_s"]) if hits["last_hit_at_s"] else ""
            texts = (
                hits["number"],
                rule.action,
                *ends,
                f"{hits['hit_count']:,}",
                last,
                self._remark(rule, sites),
            )
            rows.append([Cell(str(each)) for each in texts])
        edit = ("Edit rules", f"policies/{policy.pk}/") if policy else ("Add rules", "policies/add/")
        doubt = status.unconfirmed.message if status.unconfirmed else status.error
        if not doubt and status.report.networks is None:
            doubt = "The gateway has not confirmed these rules. If this lasts, update its agent."
        return SitePanel(
            f"Zone policy {policy}" if policy else "Zone policy",
            ("Rule", "Action", "Source", "Destination", "Services", "Hits", "Last hit", "Comment"),
            rows,
            empty="No rules.",
            note=PRESETS,
            warning=doubt if rules else "",
            actions=self._actions(edit, ("Select a policy", "settings/policy/")),
        )

    def _log(self) -> SitePanel:
        entries = DeniedConnection.objects.filter(gateway=self._gateway)
        return log_panel("Firewall log", entries, is_recorded=self._status.counts_usage)

    def _remark(self, rule: ZoneRule, sites: set[str]) -> str:
        if missing := rule.names("network").difference(row.name for row in self._status.networks):
            return f"No effect: this site has no network {min(missing)}."
        if missing := rule.names("site") - sites:
            effect = "applies to all sites" if rule.action == "deny" else "has no effect"
            return f"There is no site {min(missing)}, so this rule {effect}."
        return rule.comment

    def _forwards(self) -> SitePanel:
        rows = [
            _row(
                self._link(row.name, f"forwards/{row.pk}/"),
                self._status.forward(row),
                row.get_via_display(),
                f"{row.get_protocol_display()} {row.ports}",
                f"{row.target}:{row.target_port or row.ports}",
                ", ".join(row.sources) or "any",
            )
            for row in self._gateway.port_forwards.all()
        ]
        columns = ("Name", "State", "Public address", "Ports", "Target", "Sources", "Details")
        return SitePanel(
            "Port forwards",
            columns,
            rows,
            "No port forwards.",
            actions=self._actions(("Add port forward", "forwards/add/")),
        )

    def _blocked(self) -> SitePanel:
        entries = self._status.settings.blocked_hosts
        known = LanHost.objects.filter(gateway=self._gateway, key__in=entries)
        hosts = {host.key: Cell(str(host), host.get_absolute_url()) for host in known}
        return SitePanel(
            "Blocked hosts",
            ("Address", "Host"),
            [[Cell(each), hosts.get(each, Cell(""))] for each in entries],
            "None. Choose Block on a host's page.",
            actions=self._actions(("Edit blocked hosts", "settings/blocked/")),
        )

    def _helpers(self) -> SitePanel:
        names = self._status.settings.connection_helpers
        return SitePanel(
            "Connection helpers",
            ("Protocol", "Control port"),
            [[Cell(name.upper()), Cell(str(HELPERS[name][1]))] for name in names],
            "None. Active FTP, TFTP, and some SIP and PPTP clients need one to pass NAT.",
            warning="Update the gateway's agent: it ignores these."
            if names and self._gateway.is_agent_older((0, 11))
            else "",
            actions=self._actions(("Edit helpers", "settings/helpers/")),
        )

    def _headquarters(self, pairs: Sequence[SitePair]) -> SitePanel:
        status, rows = self._status, []
        report = status.report.headquarters if status.is_online else {}
        for pair in pairs:
            role = Cell("")
            if report and (pair.headquarters_rank or report["pair"] == pair.name):
                role = (
                    Cell("in use", state="up")
                    if report["pair"] == pair.name
                    else Cell("not in use", state="idle")
                )
            access = dict(pair._meta.get_field("internet_access").flatchoices)[effective_mode(pair)]
            if uses_mode(pair, HEADQUARTERS):
                access += ", with local fallback" if pair.internet_fallback else ", without fallback"
            texts = (str(pair.headquarters_rank or ""), ", ".join(pair.remote_prefixes), capfirst(access))
            own = Cell(pair.name, f"/wan/pairs/{pair.name}/")
            rows.append(
                [self._link(pair.gateway_b.name, f"headquarters/{pair.pk}/"), role, *map(Cell, texts), own]
            )
        has_fallback = any(pair.internet_fallback and uses_mode(pair, HEADQUARTERS) for pair in pairs)
        return SitePanel(
            "Headquarters and Internet access",
            ("Gateway", "Role", "Rank", "Remote prefixes", "Internet access", "Site pair"),
            rows,
            note="Local fallback skips the headquarters' service chain." if has_fallback else "",
            warning=_headquarters_warning(pairs, report),
            actions=self._actions(
                ("Add backup headquarters", "headquarters/add/"),
            ),
        )

    def _usage(self) -> Iterator[SitePanel]:
        status, actions = self._status, self._actions(("Usage settings", "settings/usage/"))
        if not status.counts_usage:
            yield SitePanel("Usage", (), [], "Usage is not recorded at this site.", actions=actions)
            return
        actions.insert(0, Cell("All hosts", f"/wan/lan-hosts/?site={self._gateway.site.name}"))
        for kind in ("hosts", "destinations"):
            live = status.live_usage(kind)
            rates = {each["address"]: each for each in live or ()}
            volumes = {each["address"]: each for each in status.day_usage(kind)}
            rows = [
                _talker(rates.get(address), volumes.get(address), kind) for address in {**rates, **volumes}
            ]
            columns = (
                "Address",
                *(["Name"] if kind == "hosts" else []),
                "Download",
                "Upload",
                "Download, 24 h",
                "Upload, 24 h",
            )
            warning = "The gateway has sent no recent rates." if live is None and kind == "hosts" else ""
            yield SitePanel(
                f"Top {kind}",
                columns,
                rows,
                "No traffic yet.",
                warning=warning,
                actions=actions if kind == "hosts" else (),
            )


def _row(first: Cell, status: Status, *texts: str) -> list[Cell]:
    return [first, Cell(status.label, state=status.state), *map(Cell, texts), Cell(status.message)]


def _headquarters_warning(pairs: Sequence[SitePair], report: dict[str, Any]) -> str:
    if report.get("is_fallback"):
        return "Local fallback is active: Internet traffic breaks out here until a headquarters has been stable again."
    if report and not report["pair"]:
        return "No headquarters is reachable."
    hubs = {pair.gateway_b for pair in pairs if pair.headquarters_rank}
    connecting = set(
        GatewayRouting.objects.filter(gateway__in=hubs, connects_branches=True).values_list(
            "gateway", flat=True
        )
    )
    lacking = sorted(hub.name for hub in hubs if connecting and hub.pk not in connecting)
    return (
        f"Branch-to-branch routing is off at {', '.join(lacking)}, so other branches are unreachable there."
        if lacking
        else ""
    )


def _talker(rate: dict[str, Any] | None, volume: dict[str, Any] | None, kind: str) -> list[Cell]:
    known = rate or volume or {}
    rates = (rate_text(rate[key]) if rate else "" for key in ("down_bps", "up_bps"))
    sizes = (size_text(volume[key]) if volume else "" for key in ("down_bytes", "up_bytes"))
    address = Cell(known["address"], _host_url(known["address"]) if kind == "hosts" else "")
    return [address, *map(Cell, (*([known["name"]] if kind == "hosts" else []), *rates, *sizes))]


def _host_url(address: str) -> str:
    return f"/search/?{urlencode({'q': address, 'in': 'Hosts'})}"


def _duration(left_s: float) -> str:
    return f"{left_s / 3600:.0f} h" if left_s >= 7200 else f"{left_s / 60:.0f} min"
