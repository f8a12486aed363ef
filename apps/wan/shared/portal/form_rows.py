"""Rows of inputs for the settings that REST and files write as short texts, such as ``voice=150ms``."""

import re
from collections.abc import Sequence
from typing import Final

from django import forms

from apps.wan.internet.engine.policy import HEADQUARTERS, LOCAL, OFF
from apps.wan.internet.portal.models import WanSettings
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.lan.engine.dhcp_options import OPTION_NAMES
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.qos.engine.traffic_classes import CLASSES, SWITCHES
from apps.wan.remote.portal.models import PeopleGroup, RemoteDevice
from apps.wan.zones.engine.rules import ZONES, parse_rule
from apps.wan.zones.engine.schedules import schedule_text
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.groups import ADDRESSES, PORTS
from nfvportal.portal.config.changes.fields import MAX_CHOICES, cells_of
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.lists.models import Kind, RuleGroup
from nfvportal.portal.lists.selectors import list_names
from nfvportal.portal.web.pages.widgets import Cells, ChoicesField, Input, ListField, RowsField

_ANY_CLASS: Final = Input("Class", [each.name for each in CLASSES])
_CLASS: Final = Input("Class", SWITCHES)
_MEASURES: Final = {"ms": "RTT (ms)", "%": "loss (%)", "/GB": "cost per GB", "GB": "monthly volume (GB)"}
_MATCHES: Final = {
    "tcp": "TCP ports",
    "udp": "UDP ports",
    "dscp": "DSCP",
    "name": "DNS name",
    "prefix": "prefix",
}
_SUBNET: Final = ("prefix", "is_default", "home", "index")


def zone_rules() -> RowsField:
    """Return the rules of a zone policy."""
    networks = LanNetwork.objects.order_by("name").values_list("name", flat=True).distinct()[:MAX_CHOICES]
    groups = RuleGroup.objects.values_list("name", flat=True)
    ports = [f"{PORTS}:{name}" for name in groups.filter(kind=PORTS)[:MAX_CHOICES]]
    names = {
        "zone": ZONES,
        "network": networks,
        "peer": IpsecPeer.objects.order_by("name").values_list("name", flat=True).distinct()[:MAX_CHOICES],
        "site": Site.objects.values_list("name", flat=True)[:MAX_CHOICES],
        "list": list_names(Kind.ADDRESSES),
        ADDRESSES: groups.filter(kind=ADDRESSES)[:MAX_CHOICES],
        "group": PeopleGroup.objects.values_list("name", flat=True)[:MAX_CHOICES],
        "person": RemoteDevice.objects.order_by("owner__username")
        .values_list("owner__username", flat=True)
        .distinct()[:MAX_CHOICES],
    }
    ends = ["any", "internet", "sites", *(f"{kind}:{name}" for kind, each in names.items() for name in each)]
    return RowsField(
        Input("Action", ["allow", "deny"]),
        Input("Source", suggestions=ends, example="network:guests"),
        Input("Destination", suggestions=[*ends, "gateway"], example="internet"),
        Input("Services", suggestions=ports, example="tcp:80,443"),
        Input("Schedule", example="mon-fri 08:00-18:00"),
        Input("Comment"),
        split=_rule_cells,
        join=_rule,
        is_ordered=True,
        is_numbered=True,
        help_text="The first rule that matches decides. Source and destination may also be an address, a prefix, a "
        "range or host:NAME. No services: all. No schedule: always.",
    )


def _rule_cells(text: str) -> Cells:
    try:
        rule = parse_rule("", text)
    except InvalidInputError:
        return "", "", "", "", "", text.removeprefix("#").strip()
    return (
        rule.action,
        str(rule.source),
        str(rule.destination),
        " ".join(map(str, rule.services)),
        schedule_text(rule.schedule),
        rule.comment,
    )


def _rule(cells: Cells) -> str:
    action, source, destination, services, schedule, comment = cells
    if not any(cells[:-1]):
        return f"# {comment}"
    if not (action and source and destination):
        raise forms.ValidationError("Each rule needs an action, a source and a destination.")
    times = f"during {schedule}" if schedule else ""
    return f"{action} {source} to {destination} {services} {times} # {comment}"


def dhcp_options() -> RowsField:
    """Return the DHCP options of a network."""
    return RowsField(
        Input("Name or number", suggestions=list(OPTION_NAMES), example="ntp-server"),
        Input("Value", example="10.20.0.5"),
    )


def gateway_rows() -> dict[str, forms.Field]:
    """Return the lists of a gateway's WAN settings."""
    modes = {LOCAL: "local break-out", HEADQUARTERS: "through the headquarters", OFF: "off"}
    targets = ListField(help_text="Addresses pinged through each provider.")
    targets.widget.attrs["placeholder"] = f"Default: {', '.join(WanSettings().effective_targets)}"
    return {
        "traffic_classes": ChoicesField(SWITCHES),
        "internet_classes": RowsField(_CLASS, Input("Access", modes)),
        "internet_targets": targets,
        "class_matches": RowsField(
            _CLASS,
            Input("Match", _MATCHES),
            Input("Value", example="5060, 5004-5010"),
            split=_match_cells,
            join=_match,
            help_text="Added to the built-in ports and DSCP values.",
        ),
    }


def pair_rows(links: Sequence[str]) -> dict[str, forms.Field]:
    """Return the lists of a site pair with some links."""
    return {
        **gateway_rows(),
        "class_avoids": RowsField(
            _ANY_CLASS, Input("Link", links), help_text="The class uses the link only if no other works."
        ),
        "class_limits": RowsField(
            _ANY_CLASS,
            Input("Measure", _MEASURES),
            Input("At most", example="150"),
            split=_limit_cells,
            join=_limit,
            help_text="A link beyond a threshold becomes a last resort for the class.",
        ),
        "virtual_subnets": RowsField(
            Input("Prefix", example="10.1.1.0/24"),
            Input("Default", {"True": "yes", "False": "no"}),
            Input("Preferred link", links),
            Input("Index"),
            split=lambda item: cells_of(item, _SUBNET),
            join=lambda cells: (
                {"home": None} | {name: cell for name, cell in zip(_SUBNET, cells, strict=True) if cell}
            ),
            help_text="Only for subnets that the gateway's own system configures. The site's networks need none.",
        ),
    }


def _limit_cells(text: str) -> Cells:
    name, _, limit = text.partition("=")
    unit = limit.lstrip("0123456789.")
    return name, unit, limit.removesuffix(unit)


def _limit(cells: Cells) -> str:
    name, unit, most = cells[0], cells[1], cells[2].removesuffix(cells[1]).strip().replace(",", ".")
    if not (name and unit and re.fullmatch("[0-9.]+", most)):
        raise forms.ValidationError("Each threshold needs a class, a measure and a number.")
    return f"{name}={most}{unit}"


def _match_cells(text: str) -> Cells:
    name, _, match = text.partition("=")
    kind, _, value = match.partition(":")
    return (name, kind, value) if kind in _MATCHES else (name, "prefix", match)


def _match(cells: Cells) -> str:
    if not all(cells):
        raise forms.ValidationError("Each match needs a class, a kind and a value.")
    return f"{cells[0]}=" + ":".join(cells[1:]).removeprefix("prefix:")
