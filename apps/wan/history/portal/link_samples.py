"""Stores what gateways measure of their links: fast samples, summaries, and states that have no event."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from django.utils import timezone

from apps.wan.events import LINK_STATES, LinkMeasurement
from apps.wan.formats.batches import BatchKind
from apps.wan.history.portal.minutes import MINUTES_KEPT, summaries_store
from apps.wan.history.portal.samples import LATE_AT_MOST, LINK_COLUMNS, is_storable, latest_set, samples_copy
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.announcements import announce_goodput, announce_measurements
from apps.wan.pairs.portal.failovers import LinkReport, LinkWord, link_reports_record
from apps.wan.pairs.portal.link_badges import high_loss_ratio
from apps.wan.pairs.portal.reports import KnownLink, known_links, moment_of
from apps.wan.pairs.portal.selectors import busier_bps
from apps.wan.shared.portal.rows import (
    GATEWAY,
    MINUTES,
    STATES,
    DeviceBatches,
    DeviceRows,
    device_rows,
    of_kind,
)

# Events report state changes. A sample corrects the state only if no event has done so within this time.
STATE_PATIENCE: Final = timedelta(seconds=3)
# Samples that are older were held back by the gateway, and an open chart lacks them.
HELD_BACK_S: Final = 15.0
MEASURES: Final = ("rtt_ms", "jitter_ms", "loss_ratio", "rx_bps", "tx_bps")
_Linked = list[tuple[int, KnownLink, dict[str, Any]]]


def link_batches_ingest(batches: DeviceBatches) -> None:
    """Take the batches of many gateways in a constant number of queries.

    Side ``b`` measures the same links; only the states that it tells count. Rows of links that do not end at the
    gateway, with times far from ours or values beyond their limits are left out.
    """
    minutes = device_rows(MINUTES, of_kind(batches, BatchKind.LINK_MINUTES))
    states = device_rows(STATES, of_kind(batches, BatchKind.LINK_STATES))
    samples = device_rows(GATEWAY, of_kind(batches, BatchKind.LINKS))
    now = timezone.now()
    for _, row in minutes:  # a corrected clock shifts a minute's start
        row["at_s"], row["interval_s"] = row["since_s"] + 60, 60
        row["since_s"] = round(row["since_s"] / 60) * 60
    for _, row in states:
        row["state"] = row["new_state"]
    links = known_links((device_id, row["link"]) for device_id, row in (*minutes, *states, *samples))

    def linked(rows: DeviceRows, late_at_most: timedelta) -> _Linked:
        known = ((pk, link, row) for pk, row in rows if (link := links.get((pk, row["link"]))))
        return [each for each in known if is_storable(each[2]["at_s"], now, late_at_most)]

    sampled = linked(samples, LATE_AT_MOST)
    fast, summaries = (
        [each for each in rows if each[1].is_side_a] for rows in (sampled, linked(minutes, MINUTES_KEPT))
    )
    samples_copy(
        "wan_linksample",
        LINK_COLUMNS,
        (
            (_at(row["at_s"]), link.id, pk, *map(row.get, (*MEASURES, "probe_gap_ms_max")))
            for pk, link, row in fast
        ),
    )
    summaries_store((link.id, _at(row["since_s"]), row) for _, link, row in summaries)
    # An agent that stops summarises an unfinished minute, whose end would outrank the samples that follow.
    _latest_set(_newest(fast + [each for each in summaries if each[2]["at_s"] <= now.timestamp() + 1]))
    announce_goodput({link.pair for _, link, row in fast if row["at_s"] < now.timestamp() - HELD_BACK_S})
    told = _newest(sampled + linked(states, LATE_AT_MOST))
    link_reports_record(
        [LinkReport(link, pk, word) for pk, link, row in told if (word := _word_missed(link, row))]
    )


def _newest(rows: _Linked) -> _Linked:
    return list(
        {(each[0], each[1].id): each for each in sorted(rows, key=lambda each: each[2]["at_s"])}.values()
    )


def _latest_set(seen: _Linked) -> None:
    """Store and tell the newest measurement of each link."""
    columns = (*MEASURES, "peer_rx_bps", "interval_s")
    means = latest_set(
        (link.id, _at(row["at_s"]), *map(row.get, columns), _loss_while_up(row)) for _, link, row in seen
    )
    announce_measurements(
        [(link.pair, link.id, _measurement(row, means[link.id])) for _, link, row in seen if link.id in means]
    )


def _loss_while_up(row: Mapping[str, Any]) -> float | None:
    """The probes that a failure cost must not make a link lossy once it is back. A summary has no state."""
    return row["loss_ratio"] if row.get("state", "up") in WORKING else None


def _measurement(row: Mapping[str, Any], mean_loss_ratio: float | None) -> LinkMeasurement:
    return {
        "name": row["link"],
        "at_s": row["at_s"],
        "interval_s": row["interval_s"],
        "goodput_bps": busier_bps(row["rx_bps"], row["tx_bps"]),
        "rx_bps": row["rx_bps"],
        "tx_bps": row["tx_bps"],
        "rtt_ms": row["rtt_ms"],
        "jitter_ms": row["jitter_ms"],
        "loss_ratio": row["loss_ratio"],
        "high_loss_ratio": high_loss_ratio(mean_loss_ratio),
    }


def _word_missed(link: KnownLink, row: Mapping[str, Any]) -> LinkWord | None:
    """Return the state that a sample tells when no event told it for some time."""
    told = row["state"]
    if told not in LINK_STATES or told == (link.state or "unknown"):
        return None
    is_hold_down = told == "hold_down" and link.state == "down"
    if link.told_at is not None and not is_hold_down and _at(row["at_s"]) - link.told_at < STATE_PATIENCE:
        return None
    direction = link.direction or "" if told in ("down", "hold_down") else ""
    return LinkWord(told, direction, moment_of(row["at_s"]))


def _at(at_s: float) -> datetime:
    return datetime.fromtimestamp(at_s, UTC)
