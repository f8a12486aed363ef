"""Compares what today's code reads with what a release has recorded."""

from datetime import UTC, datetime

import pytest

from apps.wan.history.portal.series import link_series
from apps.wan.pairs.portal.models import WanLink

# Of the samples in ``populate_devices.summaries_of``.
SUMMARY = {
    "rtt_ms": 16, "rtt_ms_min": 8, "rtt_ms_max": 40, "jitter_ms": 2, "loss_ratio": 0.0625,
    "rx_bps": 1300, "rx_bps_min": 400, "rx_bps_max": 4000, "tx_bps": 100, "tx_bps_min": 80, "tx_bps_max": 160,
}  # fmt: skip


def differences(old, new, path):
    """Yield where ``new`` lacks a value of ``old``; additional fields are no difference."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name, value in old.items():
            yield from differences(value, new.get(name, "<missing>"), f"{path}.{name}")
    elif path.endswith(".cautions") and isinstance(new, list) and set(old) <= set(new):
        return  # stored plans also get the warnings of later versions
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for one, other in zip(old, new, strict=True):
            yield from differences(one, other, f"{path}[]")
    elif new != (pytest.approx(old, abs=1e-5, rel=0) if isinstance(old, float) else old):
        yield path, old, new


def summarised_minutes(installation):
    """Return the history of the link ``fiber`` in the hour of the recorded summaries, by minute."""
    since_s = installation.recorded["summaries_since_s"]
    link = WanLink.objects.get(link__name="fiber")
    rows = link_series(link.pk, datetime.fromtimestamp(since_s, UTC), "1m", 60)
    return {
        (row["at_s"] - since_s) / 60: {name: row[name] for name in SUMMARY}
        for row in rows
        if row["at_s"] < since_s + 3600
    }
