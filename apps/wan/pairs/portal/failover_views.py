"""The failovers and failover tests of a site pair, on the tab WAN."""

from collections.abc import Iterator
from typing import Final

from django.http import HttpRequest

from apps.wan.events import DrillData
from apps.wan.pairs.portal.live_links import live_block
from apps.wan.pairs.portal.models import FailoverEvent, SitePair
from apps.wan.pairs.portal.pair_choice import CONTROLS_SCRIPT
from apps.wan.pairs.portal.selectors import FAILOVERS_SHOWN, drill_list, failover_list
from nfvportal.plugins import SiteBlock
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Badge, Button, Table, time_html
from nfvportal.portal.web.pages.units import milliseconds_text

DIRECTIONS: Final = {"rx": "one way (rx)", "tx": "one way (tx)"}
TEST_BADGES: Final = {
    "planned": Badge("queued", "scheduled"),
    "running": Badge("running"),
    "over": Badge("idle", "finished"),
    "cancelled": Badge("idle", "cancelled"),
}


def _duration(title: str, field: str) -> Column:
    return Column(title, cell=lambda row: milliseconds_text(getattr(row, field)), is_number=True)


def _moves(row: FailoverEvent) -> str:
    return ", ".join(f"subnet {move['index']} → {move['to']}" for move in row.moves) or "no subnets"


FAILOVER_COLUMNS: Final = (
    Column("Detected", cell="detected_at"),
    Column("Link", cell=lambda row: [row.wan_link.link.name, "(test)" if row.is_drill else ""]),
    Column("Direction", cell=lambda row: DIRECTIONS.get(row.direction, row.direction)),
    Column("Moved", cell=_moves),
    _duration("Detection", "detection_ms"),
    _duration("Reroute", "action_ms"),
    _duration("Recovery", "transport_ms"),
    _duration("Stall", "stall_ms"),
    _duration("Throughput lost", "lost_ms"),
    Column("Measured at", cell="counted_by"),
    Column("Restored", cell=lambda row: row.restored_at or "not yet"),
)
TEST_COLUMNS: Final = (
    Column("Start", cell=lambda test: time_html(test["starts_at_s"])),
    Column("State", cell=lambda test: TEST_BADGES[test["state"]]),
    Column("Link", cell=lambda test: test["link"]),
    Column("Duration", cell=lambda test: f"{test['duration_s']:g} s", is_number=True),
    Column("User", cell=lambda test: test["actor"]),
    Column("Details", cell=lambda test: test["message"]),
)


def failover_blocks(request: HttpRequest, pair: SitePair) -> Iterator[SiteBlock]:
    """Yield the latest failovers, and the tests with their form."""
    rows = failover_list().filter(wan_link__pair=pair)[:FAILOVERS_SHOWN]
    table = Table(
        "failover-rows", "Failovers as a table", FAILOVER_COLUMNS, rows, "No failovers.", lambda row: row.pk
    )
    yield live_block("wan/site/failovers.html", pair, table=table)
    can_operate = has_role(request.user, Role.OPERATOR, by_site=True)
    columns = (*TEST_COLUMNS, Column("Actions", cell=_cancel)) if can_operate else TEST_COLUMNS
    tests = Table("tests", "Failover tests", columns, drill_list(pair), "No tests.", lambda test: test["id"])
    yield SiteBlock("wan/site/failover_tests.html", {"pair": pair, "table": tests}, [CONTROLS_SCRIPT])


def _cancel(test: DrillData) -> Button | None:
    if test["state"] not in ("planned", "running"):
        return None
    return Button(
        "Cancel test", "DELETE", f"/api/v1/wan/failover-tests/{test['id']}/", about=f"of {test['link']}"
    )
