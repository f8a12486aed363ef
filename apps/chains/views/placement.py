"""The page of joint placements: where all chains would run together."""

from collections.abc import Callable
from datetime import timedelta
from operator import itemgetter
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.utils.html import format_html, format_html_join

from apps.chains.models import ChainPlacement
from apps.chains.selectors import placement_data, placement_list
from apps.chains.selectors.verdicts import Verdict
from apps.chains.selectors.words import action_html, latency_text, packet_rate_text, when_and_who
from apps.chains.views.graphs import Json
from apps.chains.views.parts import plain_table, requested_id
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, has_role, role_required
from nfvportal.portal.web.pages.durations import duration_text
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Table, cell_html
from nfvportal.portal.web.pages.units import count_text, percent_text, rate_text

RECENT_SHOWN: Final = 20
_TERMS: Final[dict[str, tuple[str, Callable[[float], str]]]] = {
    "missed": ("Weight of rejected chains", "{:.1f}".format),
    "crossed": ("Servers crossed, all chains", "{:.2f}".format),
    "mean_us": ("Mean latency", latency_text),
    "copies": ("Instances", count_text),
}
_REASONS: Final = {"slo": "target", "pin": "pinned", "single": "one instance"}


@role_required(Role.VIEWER)
def placement(request: HttpRequest) -> HttpResponse:
    """Show the placement ``?placement=``, by default the newest."""
    row = placement_list().first()
    if request.GET.get("placement"):
        row = get_object_or_404(placement_list(), pk=requested_id(request, "placement"))
    data = placement_data(row) if row and row.is_feasible else {}
    columns = _chain_columns(data.get("buckets", 1))
    if has_role(request.user, Role.OPERATOR):
        columns.append(Column("Actions", cell=_actions))
    chains = data.get("chains", [])
    listing = listing_of(request, chains, columns, find_in=[itemgetter("name"), itemgetter("servers")])
    shown: dict[str, Any] = {
        "verdict": _verdict(row),
        "placement": row,
        "names": [chain["name"] for chain in chains],
        "listing": listing,
        "placed": Table("placed", "Admitted chains", columns, listing, "No chains.", key=itemgetter("name")),
        "recent": _recent_table(),
    }
    if data:
        shown |= {
            "rejected": _rejected_table(data),
            "terms": _terms_table(data),
            "servers": _servers_table(data),
        }
    return render(request, "chains/placement.html", shown)


def _took(row: ChainPlacement) -> str:
    return duration_text(timedelta(seconds=row.took_s))


def _verdict(row: ChainPlacement | None) -> Verdict:
    if row is None:
        return Verdict("unknown", Badge("idle", "no placement"), "No placement has been computed yet.")
    made = format_html(
        "Computed {} in {}.", cell_html(when_and_who(row.created_at, row.created_by)), _took(row)
    )
    if not row.is_feasible:
        return Verdict("down", Badge("failed", "no placement"), cell_html([row.content["message"], made]))
    total = row.admitted_count + row.refused_count
    text = f"{row.admitted_count} of {total} chains admitted, each predicted to meet its p99 target."
    if row.previous_id:
        buckets = row.moved_buckets + row.content.get("kept_buckets", 0)
        text += f" {row.moved_buckets:,} of {buckets:,} flow buckets moved from placement {row.previous_id}."
    badge = (
        Badge("degraded", f"{row.refused_count} rejected")
        if row.refused_count
        else Badge("up", "all admitted")
    )
    return Verdict(badge.state, badge, cell_html([text, made]), f"placement {row.pk}")


def _link(chain: Json) -> Cell:
    return Cell(chain["name"], url=f"/chains/{chain['name']}/")


def _actions(chain: Json) -> list[str]:
    name = chain["name"]
    return [action_html("apply", name, "Apply", name), action_html("rollback", name, "Roll back", name)]


def _chain_columns(buckets: int) -> list[Column]:
    def shares(nf: Json) -> str:
        return ", ".join(
            f"{each['instance']} {percent_text(each['buckets'] / buckets)}" for each in nf["shares"]
        )

    def instances(chain: Json) -> str:
        lines = ((nf["name"], shares(nf)) for nf in chain["nfs"])
        items = format_html_join("", "<li><strong>{}</strong>: {}</li>", lines)
        return format_html(
            "<details><summary>{} NFs</summary><ul>{}</ul></details>", len(chain["nfs"]), items
        )

    def number(title: str, name: str, field: str, text: Callable[[Any], str]) -> Column:
        return Column(title, name, itemgetter(field), is_number=True, cell=lambda chain: text(chain[field]))

    return [
        Column("Chain", "chain", itemgetter("name"), cell=_link),
        Column("Servers", cell=lambda chain: ", ".join(chain["servers"])),
        number("Predicted p99 (max)", "p99", "p99_us", latency_text),
        number("p99 target", "target", "slo_p99_us", latency_text),
        number("Utilisation limit", "limit", "busy_limit", percent_text),
        number("Buckets moved", "moved", "moved_buckets", count_text),
        Column("Instances", cell=instances),
    ]


def _rejected_table(data: Json) -> Table:
    rows = [
        (
            _link(chain),
            f"{chain['weight']:g}",
            packet_rate_text(chain["rate_pps"]),
            [Badge("failed", _REASONS.get(chain["reason"], chain["reason"])), chain["message"]],
        )
        for chain in data["rejected"]
    ]
    return plain_table("rejected", "Rejected chains", ("Chain", ">Weight", ">Rate", "Reason"), rows)


def _terms_table(data: Json) -> Table:
    rows = [
        (
            title,
            text(data["terms"][name]),
            text(data["bounds"][name]),
            "optimal" if data["gaps"][name] < 1e-9 else percent_text(data["gaps"][name]),
        )
        for name, (title, text) in _TERMS.items()
    ]
    return plain_table(
        "terms", "Objective", ("Term, by priority", ">Value", ">Lower bound", ">Maximum gap"), rows
    )


def _bar(label: str, used: float, most: float, text: Callable[[float], str]) -> str:
    return format_html(
        '<div class="load-bar"><progress value="{}" aria-label="{}"></progress>'
        '<span class="number">{} of {}</span></div>',
        *(f"{min(1, used / (most or 1)):.4f}", label, text(used), text(most)),
    )


def _servers_table(data: Json) -> Table:
    rows = [
        (
            each["name"],
            _bar(f"{each['name']}: cores allocated", each["cores_owned"], each["cores"], "{:.1f}".format),
            _bar(f"{each['name']}: cores busy", each["cores_busy"], each["cores"], "{:.2f}".format),
            _bar(f"{each['name']}: link", each["link_used_bps"], each["link_bps"], rate_text),
        )
        for each in data["servers"]
    ]
    titles = ("Server", "Cores allocated", "Cores busy", "Bandwidth per direction")
    return plain_table("servers", "Servers", titles, rows)


def _recent_table() -> Table:
    rows = [
        (
            Cell(f"placement {row.pk}", url=f"?placement={row.pk}"),
            row.created_at,
            *map(count_text, (row.admitted_count, row.refused_count, row.moved_buckets)),
            _took(row),
        )
        for row in placement_list().defer("content", "asked")[:RECENT_SHOWN]
    ]
    titles = ("Placement", "Created", ">Admitted", ">Rejected", ">Buckets moved", ">Duration")
    empty = "None yet. A placement needs at least one chain and one chain server."
    return plain_table("older", "Recent placements", titles, rows, empty)
