"""The list of chains, with those that need attention first."""

from dataclasses import dataclass
from datetime import datetime
from typing import Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from apps.chains.events import ChainRow
from apps.chains.selectors import chain_list, chain_rows
from apps.chains.selectors.live import chains_now
from apps.chains.selectors.verdicts import Verdict, verdicts_of
from apps.chains.selectors.words import (
    STATUS_BADGES,
    latency_text,
    packet_rate_text,
    target_text,
    when_and_who,
)
from apps.chains.views.devices import setup_state
from nfvportal.plugins import Cell
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.demo.demo import is_demo
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Table

PROBLEMS_NAMED: Final = 3


@dataclass(frozen=True, slots=True)
class _Entry:
    """A chain and its open alarms, the worst first."""

    row: ChainRow
    alarms: list[Alarm]
    status: Verdict
    live_version: int | None

    def measured(self, value: float | None) -> float | None:
        return value if self.row["status"] == "live" else None

    @property
    def rank(self) -> int:
        return list(STATUS_BADGES).index(self.row["status"])

    @property
    def p50_us(self) -> float | None:
        return self.measured(self.row["latency_us_p50"])

    @property
    def p99_us(self) -> float | None:
        return self.measured(self.row["latency_us_p99"])

    @property
    def rate_pps(self) -> float | None:
        return self.measured(self.row["measured_pps"])

    @property
    def lacks_data(self) -> bool:
        return self.row["status"] == "live" and self.row["at_s"] is None

    @property
    def is_critical(self) -> bool:
        return self.status.state == "down" or self.row["slo_state"] == "missed"

    @property
    def problem(self) -> str:
        name = self.row["name"]
        if self.row["slo_state"] == "missed":
            return f"{name} exceeds its p99 target"
        if self.row["status"] == "failed":
            return f"the last deployment of {name} failed"
        if self.alarms:
            return f"{name}: {self.alarms[0].words.partition('. ')[0].removesuffix('.')}"
        if self.status.state in ("down", "degraded"):
            return f"{name}: {self.status.badge.text}"
        return f"no data from {name}" if self.lacks_data else ""


def _name(entry: _Entry) -> Cell:
    name, title = entry.row["name"], entry.row["title"]
    return Cell(title or name, url=f"/chains/{name}/", detail=name if title not in ("", name) else "")


def _status(entry: _Entry) -> Badge:
    return entry.status.badge


def _target(entry: _Entry) -> Badge:
    target_ms = entry.row["slo_p99_ms"]
    text = target_text(target_ms)
    if entry.row["slo_state"] == "missed":
        return Badge("failed", f"above {text}")
    if target_ms is None or entry.p99_us is None:
        return Badge("idle", text)
    return (
        Badge("ok", f"within {text}")
        if entry.p99_us <= target_ms * 1000
        else Badge("warning", f"above {text}")
    )


def _rate(entry: _Entry) -> Cell:
    if entry.rate_pps is None:
        return Cell(packet_rate_text(entry.row["rate_pps"]), detail="planned")
    return Cell(packet_rate_text(entry.rate_pps))


def _alarms(entry: _Entry) -> Badge | str:
    return (
        Badge("failed" if entry.is_critical else "warning", str(len(entry.alarms)))
        if entry.alarms
        else "none"
    )


def _updated(entry: _Entry) -> list[object]:
    row = entry.row
    is_live_shown = entry.live_version in (None, row["version"])
    return [
        f"v{row['version']}," if is_live_shown else f"v{row['version']} (v{entry.live_version} is live),",
        *when_and_who(datetime.fromisoformat(row["updated_at"]), row["updated_by"]),
    ]


COLUMNS: Final = (
    Column("Chain", "name", lambda entry: entry.row["title"] or entry.row["name"], cell=_name),
    Column("Status", "status", "rank", cell=_status),
    Column("p99 target", "target", lambda entry: entry.row["slo_p99_ms"], cell=_target),
    Column("p50", "p50", "p50_us", is_number=True, cell=lambda entry: latency_text(entry.p50_us)),
    Column("p99", "p99", "p99_us", is_number=True, cell=lambda entry: latency_text(entry.p99_us)),
    Column("Rate", "rate", "rate_pps", is_number=True, cell=_rate),
    Column("Alarms", "alarms", lambda entry: len(entry.alarms), cell=_alarms),
    Column("Network functions", cell=lambda entry: entry.row["structure"]),
    Column("Updated", "updated", lambda entry: entry.row["updated_at"], cell=_updated),
)


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List the chains."""
    entries = _entries()
    listing = listing_of(request, entries, COLUMNS, find_in=[_searched])
    shown = {
        "verdict": _verdict(entries),
        "has_chains": bool(entries),
        "listing": listing,
        "table": Table(
            "chains", "Chains", COLUMNS, listing, "No chains yet.", key=lambda entry: entry.row["name"]
        ),
        "is_demo": is_demo(),
    }
    return render(request, "chains/index.html", shown | setup_state())


def _searched(entry: _Entry) -> str:
    row = entry.row
    return " ".join([row["name"], row["title"], row["status"], _status(entry).text, *row["nf_types"]])


def _entries() -> list[_Entry]:
    chains = list(chain_list())
    states = chains_now(chains)
    entries = [
        _Entry(row, now.alarms, status, now.live_plan.chain_version if now.live_plan else None)
        for row, now, status in zip(chain_rows(chains), states, verdicts_of(states), strict=True)
    ]
    return sorted(entries, key=lambda entry: (not entry.alarms, entry.rank, entry.row["name"]))


def _verdict(entries: list[_Entry]) -> Verdict:
    live_count = sum(entry.row["status"] == "live" for entry in entries)
    summary = f"{live_count} of {len(entries)} chains live." if entries else "No chains yet."
    rate_pps = sum(entry.rate_pps or 0 for entry in entries)
    total = packet_rate_text(rate_pps) if rate_pps else ""
    problems = [
        entry.problem for entry in sorted(entries, key=lambda each: not each.is_critical) if entry.problem
    ]
    if len(problems) > PROBLEMS_NAMED:
        problems[PROBLEMS_NAMED:] = [f"{len(problems) - PROBLEMS_NAMED} more"]
    if any(entry.is_critical for entry in entries):
        return Verdict("down", Badge("failed", "critical"), f"{'; '.join(problems)}. {summary}", total)
    if problems:
        return Verdict("degraded", Badge("degraded"), f"{'; '.join(problems)}. {summary}", total)
    if live_count:
        return Verdict("up", Badge("up", "healthy"), summary, total)
    return Verdict("unknown", Badge("idle", "none live"), summary)
