"""The traffic classes and bandwidth reservations of a site pair, on the tab Traffic."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from django.http import HttpRequest
from django.template.loader import render_to_string
from django.utils.html import format_html

from apps.wan.events import ClassData
from apps.wan.history.portal.leases import pair_lease
from apps.wan.pairs.portal.mapping import home_of
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.pair_choice import CONTROLS_SCRIPT, STYLE, edit_action, kernel_lacks, pair_in_focus
from apps.wan.pairs.portal.selectors import class_list, map_get
from apps.wan.reservations.portal.models import Reservation
from apps.wan.reservations.portal.selectors import reservation_list
from nfvportal.plugins import Cell, SiteBlock
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_blocks import table_block
from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Badge, Table
from nfvportal.portal.web.pages.units import milliseconds_text, percent_text, rate_text

OTHER: Final = "other"
COPIES: Final = {
    "never": "No duplication",
    "doubtful": "Duplicate when degraded",
    "always": "Always duplicate",
}
Row = Mapping[str, Any]


def qos(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the classes and the reservations of the pair in focus."""
    if pair := pair_in_focus(request, site):
        pair_lease(pair.name)
        yield _classes(request, pair)
        yield _reservations(pair)


def _classes(request: HttpRequest, pair: SitePair) -> SiteBlock:
    classes, lacks = class_list(pair), kernel_lacks(pair)
    has_qos = any(each["is_on"] for each in classes)
    links = [row.link.name for row in pair.links.all()]
    columns = [
        Column("Class", cell=_class_name),
        *(Column(name, cell=partial(_rates, at, has_qos), is_number=True) for at, name in enumerate(links)),
        Column("Settings", cell=partial(_controls, pair, has_role(request.user, Role.ADMIN))),
    ]
    table = Table(
        "classes", "Rate of each traffic class on each link", columns, classes, key=lambda row: row["name"]
    )
    block = table_block(
        "qos",
        "Traffic classes",
        table,
        note=f"{_summary(classes)} {_subnet_text(pair)}".strip(),
        warnings=[text for need in ("qos", "internet_qos", "duplication") for text in lacks.get(need, ())],
        actions=edit_action(request, pair, "Edit QoS", "qos", request.get_full_path()),
    )
    context = {**block.context, "manual_page": "wan/options.md#qos"}
    return SiteBlock(block.template, context, [CONTROLS_SCRIPT], [STYLE])


def _summary(classes: Sequence[ClassData]) -> str:
    if not any(each["is_on"] for each in classes):
        return "QoS is disabled: each link has one queue."
    rates = [
        link[end]
        for each in classes
        for link in each["links"]
        for end in ("from_branch_bps", "to_branch_bps")
    ]
    if all(rate is None for rate in rates):
        return (
            "QoS is enabled, but the gateways report no class statistics. "
            "Check each gateway's page for missing prerequisites."
        )
    return "Rates over the last 5 s, ↑ from and ↓ to the branch. The highest priority is on top."


def _subnet_text(pair: SitePair) -> str:
    """Explain why each link carries what it does."""
    epoch, links = map_get(pair), list(pair.links.all())
    if not (epoch and links):
        return ""
    homes = home_of(list(pair.subnets.select_related("home__link")), links)
    sentences = []
    for index, home in sorted(homes.items()):
        if link := epoch.mapping.get(str(index)):
            sentences.append(
                f"Subnet {index} uses {link}."
                if link == home
                else f"Subnet {index} moved from {home} to {link}."
            )
    return " ".join(sentences)


def _class_name(row: ClassData) -> Cell:
    dropped = (
        f"; {row['dropped_count']:,} packets dropped"
        if row["name"] == "voice" and row["dropped_count"]
        else ""
    )
    return Cell(row["name"].capitalize(), detail="" if row["name"] == OTHER else row["description"] + dropped)


def _rates(position: int, has_qos: bool, row: ClassData) -> str:
    if not (row["is_on"] or (row["name"] == OTHER and has_qos)):
        return ""
    link = row["links"][position]
    up_bps, down_bps = link["from_branch_bps"], link["to_branch_bps"]
    why = f" ({link['shortfall']})" if link["shortfall"] else ""
    if up_bps or down_bps:
        up, down = ("0" if bps == 0 else rate_text(bps) for bps in (up_bps, down_bps))
        return f"↑ {up} ↓ {down}{why}"
    if link["is_avoided"]:
        return f"last resort{why}"
    return "" if up_bps is None and down_bps is None else "0"


def _controls(pair: SitePair, can_edit: bool, row: ClassData) -> str:
    if row["name"] == OTHER:
        return ""
    context = {"pair": pair, "row": row, "can_edit": can_edit, "copies": COPIES}
    return render_to_string("wan/site/class_controls.html", context)


def _reservations(pair: SitePair) -> SiteBlock:
    rows = sorted(reservation_list(Reservation.objects.filter(pair=pair)), key=lambda row: -row["priority"])
    columns = (
        Column("Name", cell=lambda row: Cell(row["name"], row["owner_url"])),
        Column("State", cell=lambda row: [_badge(row), row["problem"]]),
        Column("Priority", cell=lambda row: row["priority"], is_number=True),
        Column("Link", cell=_link),
        Column("Guaranteed", cell=lambda row: _both_ways(row["up_bps"], row["down_bps"])),
        Column("Granted", cell=lambda row: _both_ways(row["up"]["granted_bps"], row["down"]["granted_bps"])),
        Column("Traffic", cell=lambda row: _both_ways(row["up"]["rate_bps"], row["down"]["rate_bps"])),
        Column("RTT p99", cell=lambda row: milliseconds_text(row["recent"]["rtt_p99_ms"]), is_number=True),
        Column("Loss", cell=lambda row: percent_text(row["recent"]["loss_ratio"]), is_number=True),
    )
    empty = "No bandwidth is reserved on this site pair."
    table = Table(
        "reservation-rows", "State of each reservation", columns, rows, empty, lambda row: row["name"]
    )
    note = "When a link fails, the lowest priority degrades first." if rows else ""
    return table_block("reservations", "Bandwidth reservations", table, note=note)


def _badge(row: Row) -> Badge:
    if row["status"] != "applied":
        return Badge("error" if row["status"] == "failed" else "info", row["status"])
    if row["is_stale"]:
        return Badge("stale")
    if not row["link"]:
        return Badge("down")
    return Badge("degraded") if row["is_degraded"] else Badge("ok", "applied")


def _link(row: Row) -> str:
    name = row["link"] or ""
    return f"{name} (backup)" if name and [name] != row["links"][:1] else name


def _both_ways(up_bps: float | None, down_bps: float | None) -> str:
    return format_html('<span class="both-ways">↑ {}<br>↓ {}</span>', rate_text(up_bps), rate_text(down_bps))
