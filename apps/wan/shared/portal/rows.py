"""The limits of every column that gateways and hosts send; ``southbound.sample_rows`` applies them."""

import math
import re
from collections.abc import Sequence
from typing import Any, Final

from prometheus_client import Counter

from apps.wan.formats.batches import BatchKind, kind_of
from nfvportal.portal.fleet.southbound.sample_rows import Batch, Columns, count, number, text, valid_rows

MAX_MS: Final = 3_600_000.0
MAX_BPS: Final = 1e13
MAX_COUNT: Final = 2**31 - 1
NAME = re.compile(r"[A-Za-z0-9._-]{1,64}")
_ADDRESS = re.compile(r"[0-9A-Fa-f.:]{2,45}")
DeviceBatches = Sequence[tuple[int, Columns]]
DeviceRows = list[tuple[int, dict[str, Any]]]

REFUSED = Counter(
    "nfvportal_wan_rows_refused", "Sample rows rejected because a value is out of range", ["batch"]
)


# TABLES: limits of every column; other columns are ignored.
GATEWAY: Final = Batch(
    "gateway",
    {"at_s": number(0, math.inf), "link": text(NAME)},
    {
        "state": text(NAME),
        "interval_s": number(0, 86_400),
        "rtt_ms": number(0, MAX_MS),
        "jitter_ms": number(0, MAX_MS),
        "loss_ratio": number(0, 1),
        "rx_bps": number(0, MAX_BPS),
        "tx_bps": number(0, MAX_BPS),
        "peer_rx_bps": number(0, MAX_BPS),
        "probe_gap_ms_max": number(0, MAX_MS),
    },
)
STATES: Final = Batch("states", {**GATEWAY.required, "new_state": text(NAME)}, {})
MINUTES: Final = Batch(
    "minutes",
    {"since_s": number(0, 2**32), "link": text(NAME), "sample_count": count(1, 2**15 - 1)},
    {
        **GATEWAY.optional,
        **{
            f"{name}_{end}": GATEWAY.optional[name]
            for name in ("rtt_ms", "rx_bps", "tx_bps")
            for end in ("min", "max")
        },
    },
)
RATES: Final = Batch(
    "rates",
    {"at_s": number(0, 2**32), "link": text(NAME)},
    {"up_bps": count(0, int(MAX_BPS)), "down_bps": count(0, int(MAX_BPS))},
)
VOLUMES: Final = Batch(
    "volumes",
    {"at_s": number(0, 2**32), "link": text(NAME), "name": text(NAME), "sent_bytes": count(0, 2**50)},
    {},
)
HOST: Final = Batch(
    "host",
    {
        "token": count(0, 2**32 - 1),
        "local_address": text(_ADDRESS),
        "local_port": count(0, 65535),
        "remote_address": text(_ADDRESS),
        "remote_port": count(0, 65535),
    },
    {"index": count(0, 255), "rtt_ms": number(0, MAX_MS)},
)
SUBFLOWS: Final = Batch(
    "subflows",
    {
        "at_s": number(0, math.inf),
        "wan_link": text(NAME),
        "local": text(_ADDRESS),
        "local_port": count(0, 65535),
        "remote": text(_ADDRESS),
        "remote_port": count(0, 65535),
        "is_separated": lambda value: isinstance(value, bool),
    },
    {},
)
PROXY: Final = Batch(
    "proxy",
    {"at_s": number(0, math.inf), "pair": text(NAME)},
    {"connection_count": count(0, MAX_COUNT)},
)
ARRIVALS: Final = Batch(
    "arrivals",
    {
        "at_s": number(0, math.inf),
        "link": text(NAME),
        "cut_at_s": number(0, math.inf),
        "bytes": count(0, MAX_COUNT),
    },
    {},
)
CLASSES: Final = Batch(
    "classes",
    {
        "at_s": number(0, math.inf),
        "pair": text(NAME),
        "link": text(NAME),
        "name": text(NAME),
        "tx_bps": number(0, MAX_BPS),
        "dropped_count": count(0, MAX_COUNT),
    },
    {"sent_bytes": count(0, 2**50)},
)
TRAFFIC: Final = Batch(
    "traffic",
    {"at_s": number(0, math.inf), "flow": text(NAME), "bytes": count(0, MAX_COUNT)},
    {},
)


def rows_of(batch: Batch, columns: Columns) -> list[dict[str, Any]] | None:
    """Return the rows that keep every limit, with a value or ``None`` for each column; ``None``: refused as a whole."""
    return valid_rows(batch, columns, lambda row_count: REFUSED.labels(batch.name).inc(row_count))


def device_rows(batch: Batch, batches: DeviceBatches) -> DeviceRows:
    """Return the valid rows of many batches, each with its device."""
    return [(device_id, row) for device_id, columns in batches for row in rows_of(batch, columns) or ()]


def of_kind(batches: DeviceBatches, kind: BatchKind) -> DeviceBatches:
    """Return the batches of one kind."""
    return [each for each in batches if kind_of(each[1]) == kind]
