"""Where an NF type is installed, from ``installed_types``."""

from collections.abc import Iterator, Sequence
from typing import Final

from django.utils.html import format_html

from apps.chains.models import NfType
from apps.chains.selectors import can_run
from apps.chains.selectors.words import lines_html
from apps.chains.views.graphs import Json
from apps.chains.views.parts import plain_table
from nfvportal.plugins import Cell
from nfvportal.portal.web.pages.tables import Badge, Table, cell_html

SHOWN_MAX: Final = 3
CONFINEMENT_HELP: Final = "/manual/security.md#confinement"
# A server, and its report of one type.
Entry = tuple[Json, Json]


def _link(server: Json) -> str:
    return cell_html(Cell(server["name"], url=f"/devices/{server['id']}/"))


def _entries(row: NfType, servers: Sequence[Json]) -> list[Entry]:
    return [
        (server, each) for server in servers for each in server["types"] if each["name"] == row.implementation
    ]


def sources_of(row: NfType, servers: Sequence[Json]) -> list[str]:
    """Return the packages or manifests that provide a type, with their versions."""
    return sorted(
        {each["source"] for _, each in _entries(row, servers) if each["source"] and not each["error"]}
    )


def verdict_of(row: NfType, servers: Sequence[Json]) -> list[object]:
    """Return the cell that says where a type runs, and why not elsewhere."""
    if not can_run(row.implementation):
        return [Badge("idle", "model only")]
    if row.implementation.startswith("appliance-"):
        return [Cell("appliance", url="/chains/appliances/all/")]
    entries = _entries(row, servers)
    errors = {server["id"]: each["error"] for server, each in entries}
    lacking = [server for server in servers if errors.get(server["id"], "not installed")]
    badge = Badge("ok", "runs")
    if lacking:
        count = len(servers) - len(lacking)
        badge = (
            Badge("ok", f"{count} of {len(servers)} servers") if count else Badge("warning", "not installed")
        )
    causes = [format_html("{}: {}", _link(server), _cause(server, errors)) for server in lacking]
    lines = [*_first(causes, "more"), *_first(list(_outdated(entries)), "more with another version")]
    return [badge, lines_html([*lines, *_confinement(entries)], "small soft")]


def _cause(server: Json, errors: dict[int, str]) -> str:
    if not server["is_reported"]:
        return "its agent has not listed its types yet"
    return errors.get(server["id"], "not installed")


def _first(lines: Sequence[str], rest: str) -> Sequence[str]:
    return [*lines[:SHOWN_MAX], f"and {len(lines) - SHOWN_MAX} {rest}"] if len(lines) > SHOWN_MAX else lines


def _outdated(entries: list[Entry]) -> Iterator[str]:
    """Yield a line for each NF that runs another version than its server has installed."""
    for server, entry in entries:
        advice = "" if entry["error"] else " Apply the chain again to start it."
        for nf in entry["running"]:
            if nf["source"] != entry["source"]:
                chain = cell_html(Cell(nf["instance"], url=f"/chains/{nf['instance'].partition('/')[0]}/"))
                text = "{} on {} runs {}; {} is installed.{}"
                yield format_html(text, chain, _link(server), nf["source"], entry["source"], advice)


def _confinement(entries: list[Entry]) -> Iterator[str]:
    """Yield a line for each way in which servers run the type with less than full confinement."""
    by_status: dict[str, list[Json]] = {}
    for server, entry in entries:
        if server["is_reported"] and not entry["error"] and entry["confinement"] != "confined":
            by_status.setdefault(entry["confinement"], []).append(server)
    for status, (first, *others) in by_status.items():
        more = f" and {len(others)} more" if others else ""
        yield format_html('{}{}: <a href="{}">{}</a>', _link(first), more, CONFINEMENT_HELP, status)


def load_errors_table(servers: Sequence[Json]) -> Table:
    """Return the packages and manifests that are installed but cannot run."""
    rows = [
        (each["name"], _link(server), each["source"], each["error"])
        for server in servers
        for each in server["types"]
        if each["error"] and each["source"]
    ]
    return plain_table(
        "load-errors", "Types that failed to load", ("Type", "Server", "Source", "Error"), rows
    )
