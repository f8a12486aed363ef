"""The limits of every column that servers and classifiers send; ``southbound.sample_rows`` applies them."""

import math
import re
from typing import Any, Final

from prometheus_client import Counter

from nfvportal.portal.fleet.southbound.sample_rows import Batch, Columns, count, number, text, valid_rows
from nfvportal.sdk.nf import VIEW_KEY_MAX

PATH_MAX: Final = 2**24 - 1
COUNT_MAX: Final = 2**53
LATENCY_MAX_US: Final = 3.6e9
BINS: Final = 32
_NAME = re.compile(r"[A-Za-z0-9._/-]{0,200}")

_DROP = re.compile(r"([0-9a-f.:]{2,45} ){2}[a-z0-9]{1,6}(:[0-9]{1,5})?")

REFUSED = Counter(
    "nfvportal_chains_rows_refused", "Sample rows rejected because a value is out of range", ["role"]
)


def _bins(value: object) -> bool:
    return isinstance(value, list) and len(value) == BINS and all(map(_count, value))


def _nf_counters(value: object) -> bool:
    return (
        isinstance(value, dict)
        and len(value) <= 64
        and all(len(name) <= 64 and _count(value[name]) for name in value)
    )


def _views(value: object) -> bool:
    return (
        isinstance(value, list)
        and len(value) <= 256
        and all(isinstance(key, str) and len(key) <= VIEW_KEY_MAX for key in value)
    )


def _drops(value: object) -> bool:
    return isinstance(value, list) and len(value) <= 32 and all(map(_is_drop, value))


def _is_drop(entry: object) -> bool:
    match entry:
        case [str(source), str(destination), str(service), int(packets), str(website), str(reason)]:
            is_text = len(website) <= 253 and len(reason) <= 400 and (website + reason).isprintable()
            return is_text and _is_drop([source, destination, service, packets])
        case [str(source), str(destination), str(service), int(packets)]:
            return bool(_DROP.fullmatch(f"{source} {destination} {service}")) and 0 < packets < 2**31
    return False


_count, _latency = count(0, COUNT_MAX), number(0, LATENCY_MAX_US)
_text, _message = text(_NAME), text(re.compile(r".{0,500}", re.DOTALL))
_KEY: Final = {"at_s": number(0, math.inf), "path": count(1, PATH_MAX), "epoch": count(0, 2**31 - 1)}

# TABLES: column -> check, those that a row must have and those that may be missing or ``None``.
SERVER_REQUIRED: Final = {**_KEY, "operator": count(1, 255), "kind": _text}
SERVER_COUNTS: Final = ("in", "out", "drop", "copy", "merge", "timeout", "lost", "late", "conflict", "queue")
SERVER_OPTIONAL: Final = {
    "nf": _text,
    "nf_counters": _nf_counters,
    "nf_error": _message,
    "views": _views,
    "drops": _drops,
    **dict.fromkeys(SERVER_COUNTS, _count),
    "service_us_p50": _latency,
    "latency_us_p50": _latency,
    "latency_us_p99": _latency,
    "latency_bins": _bins,
}
CLASSIFIER_REQUIRED: Final = {**_KEY, "in": _count, "out": _count}
CLASSIFIER_COUNTS: Final = (
    "in",
    "out",
    "dropped",
    "timed_out",
    "in_flight",
    "held",
    "lost",
    "unread",
    "processed",
    "offloaded",
    "offloaded_bytes",
    "offloaded_flows",
    "kernel_stages",
    "replies_sent",
    "replies_suppressed",
)
CLASSIFIER_OPTIONAL: Final = {
    **dict.fromkeys(CLASSIFIER_COUNTS, _count),
    "latency_us_p50": _latency,
    "kernel_problem": _message,
    "latency_us_p95": _latency,
    "latency_us_p99": _latency,
    "latency_bins": _bins,
}
SERVER: Final = Batch("chains.server", SERVER_REQUIRED, SERVER_OPTIONAL)
CLASSIFIER: Final = Batch("chains.classifier", CLASSIFIER_REQUIRED, CLASSIFIER_OPTIONAL)


def rows_of(batch: Batch, columns: Columns) -> list[dict[str, Any]]:
    """Return the rows that keep every limit, with a value or ``None`` for each column."""
    return valid_rows(batch, columns, REFUSED.labels(batch.name).inc) or []
