"""The page of one connection: its subflows, why they belong together, and its block rules."""

from collections.abc import Sequence
from datetime import timedelta
from operator import itemgetter
from typing import Final, NamedTuple

from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.utils.html import format_html

from apps.mptcp.events import SubflowData
from apps.mptcp.formats.coverage import coverage_ratio, duplicate_ratio
from apps.mptcp.mapping import tokens_text
from apps.mptcp.models import Connection, ConnectionState, Evidence, Verdict
from apps.mptcp.selectors import connection_get, mptcp_alarm_list, observer_names, subflow_data
from apps.mptcp.views import cells
from nfvportal.portal.accounts.access import Role, has_role, role_required
from nfvportal.portal.web.pages.durations import duration_text
from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Badge, Table, time_html
from nfvportal.portal.web.pages.units import NONE, count_text, percent_text

SERIES_COUNT: Final = 5
ESTIMATE_ERROR_RATIO: Final = 0.05  # a smaller shortfall or surplus of coverage means nothing


class Card(NamedTuple):
    """A metric at the top of the page."""

    title: str
    value: str
    note: str


@role_required(Role.VIEWER)
def connection(request: HttpRequest, connection_id: int) -> HttpResponse:
    """Show one connection; one that was merged into another leads there."""
    row = connection_get(connection_id)
    if row.state == ConnectionState.GONE and row.merged_into_id is not None:
        return redirect("mptcp-connection-page", connection_id=row.merged_into_id)
    observers = observer_names(row.domain)
    subflows = [subflow_data(each, observers) for each in row.subflows.defer("points")]
    evidence = list(row.evidence.all())
    names = {each["id"]: _subflow_name(each, index) for index, each in enumerate(subflows)}
    a, b = (subflows[0]["a"], subflows[0]["b"]) if subflows else ("a", "b")
    directions = f"{a} → {b}", f"{b} → {a}"
    is_blocked = getattr(row, "is_blocked", False)
    about = f"connection:{row.pk}"
    is_down = is_blocked or mptcp_alarm_list().filter(key=about, closed_at=None).exists()
    context = {
        "connection": row,
        "about": about,
        "badge": Badge("idle", "merged")
        if row.state == ConnectionState.GONE
        else cells.connection_badge(row),
        "state": "down" if is_down else "up" if row.state == ConnectionState.ACTIVE else "unknown",
        "observed_for": duration_text(timedelta(seconds=row.last_s - row.first_s)),
        "fallback_time": None if row.fallback_s is None else time_html(row.fallback_s),
        "directions": directions,
        "cards": _cards(row, subflows, evidence, directions),
        "subflows": _subflow_table(subflows, names, is_blocked=is_blocked),
        "evidence": _evidence_table(evidence, names),
        "block_rules": _rule_table(row, can_operate=has_role(request.user, Role.OPERATOR)),
    }
    return render(request, "mptcp/connection.html", context)


def _cards(
    row: Connection, subflows: Sequence[SubflowData], evidence: Sequence[Evidence], directions: Sequence[str]
) -> list[Card]:
    active_count = sum(each["state"] == "active" for each in subflows)
    tokens = " ".join(tokens_text(row.tokens))
    return [
        Card("Subflows", str(row.subflow_count), f"{active_count} active"),
        Card("Confidence", cells.confidence_text(row), _evidence_note(row, evidence)),
        *map(_coverage_card, directions, (row.coverage_ab, row.coverage_ba)),
        Card("Tokens", tokens or NONE, "as in ss -M" if tokens else "none sampled"),
    ]


def _evidence_note(row: Connection, evidence: Sequence[Evidence]) -> str:
    kinds = {each.kind for each in evidence}
    if row.subflow_count < 2:
        return "one subflow"
    if cells.HARD_EVIDENCE not in kinds:
        return "matched by sequence numbers"
    return "matched by token" if len(kinds) == 1 else "matched by token, and by sequence numbers"


def _coverage_card(direction: str, coverage: float | None) -> Card:
    share, duplicates = coverage_ratio(coverage), duplicate_ratio(coverage) or 0
    if share is None:
        note = "too little data"
    elif duplicates > 1 / 3:
        note = f"{percent_text(duplicates)} duplicates: NAT or a false match"
    elif duplicates > ESTIMATE_ERROR_RATIO:
        note = f"{percent_text(duplicates)} duplicates (reinjection)"
    elif share < 1 - ESTIMATE_ERROR_RATIO:
        note = "a subflow may be unobserved"
    else:
        note = "estimated share of the data on these subflows"
    return Card(f"Coverage {direction}", percent_text(share), note)


def _endpoint(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def _subflow_name(row: SubflowData, index: int) -> str:
    """The client comes first, after the mark that the subflow has in the chart."""
    ends = [_endpoint(row["a"], row["a_port"]), _endpoint(row["b"], row["b_port"])]
    client, server = reversed(ends) if row["is_a_client"] is False else ends
    marked = format_html(
        '<span class="series-mark" data-series="{}"></span> {}', index % SERIES_COUNT, client
    )
    return cells.ends_html(marked, server, "↔" if row["is_a_client"] is None else "→")


def _subflow_table(rows: Sequence[SubflowData], names: dict[int, str], *, is_blocked: bool) -> Table:
    columns = [
        Column("Subflow", cell=lambda row: names[row["id"]]),
        Column("State", cell=lambda row: cells.state_badge(row["state"], is_blocked=is_blocked)),
        Column("Sampled packets", is_number=True, cell=lambda row: count_text(row["packet_count"])),
        Column("Observed at", cell=lambda row: ", ".join(row["seen_by"])),
        Column("First seen", cell=lambda row: time_html(row["first_s"])),
        Column("Last seen", cell=lambda row: time_html(row["last_s"])),
    ]
    return Table("subflows", "Subflows table", columns, rows, "No subflows.", itemgetter("id"))


def _chance(row: Evidence) -> str:
    value = row.false_probability
    return f"{value:.1e}" if 0 < value < 0.001 else percent_text(value)


def _evidence_table(rows: Sequence[Evidence], names: dict[int, str]) -> Table:
    columns = [
        Column("Subflow", cell=lambda row: names.get(row.subflow, "expired subflow")),
        Column("Test", cell=lambda row: cells.evidence_tags([row.kind])),
        Column("Details", cell="words"),
        Column("False match probability", is_number=True, cell=_chance),
        Column("Found", cell=lambda row: time_html(row.at_s)),
    ]
    return Table("evidence", "Evidence table", columns, rows, "Only one subflow has been observed.")


def _rule_badge(rule: Verdict) -> Badge:
    return Badge("idle", rule.end_reason or "unblocked") if rule.ended_at else Badge("alarm", "blocked")


def _rule_table(row: Connection, *, can_operate: bool) -> Table:
    columns = [
        Column("Reason", cell=cells.rule_reason),
        Column(
            "State",
            cell=lambda rule: [_rule_badge(rule), cells.unblock_button(rule, can_operate=can_operate)],
        ),
        Column("Created", cell=lambda rule: [rule.created_at, f"by {rule.created_by}"]),
        Column("Until", cell=lambda rule: rule.ended_at or rule.expires_at),
        Column("Devices", cell=lambda rule: ", ".join(rule.gateways) or "none"),
    ]
    rules = row.verdicts.all()
    return Table("block-rules", "Block rules table", columns, rules, "No block rules.", lambda rule: rule.pk)
