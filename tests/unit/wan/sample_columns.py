"""Samples as gateways send them."""

import time
from typing import Any

Columns = dict[str, Any]


def gateway_columns(at_s: float | None = None, **changes: list[Any]) -> Columns:
    """Return a batch of one row per link, as a healthy gateway sends it."""
    links = ["fiber", "dsl", "lte"]
    columns: Columns = {
        "at_s": [time.time() if at_s is None else at_s] * 3, "link": links, "state": ["up"] * 3,
        "rtt_ms": [10.5, 30.25, 60.0], "jitter_ms": [0.5] * 3, "loss_ratio": [0.0, 0.25, 1.0],
        "rx_bps": [1e6, 2e6, 3e6], "tx_bps": [4e6, 1e6, 3e6], "probe_gap_ms_max": [12.0] * 3,
    }  # fmt: skip
    return {**columns, **changes}


def proxy_columns(*counts: int | None, pair: str = "branch-hq") -> Columns:
    """Return how many connections a gateway's TCP proxy carries."""
    size = len(counts)
    return {"at_s": [time.time()] * size, "pair": [pair] * size, "connection_count": list(counts)}


def class_columns(tx_bps: int, link: str = "fiber", pair: str = "branch-hq") -> Columns:
    """Return what calls send over a link."""
    row = {"at_s": time.time(), "pair": pair, "link": link, "name": "voice", "tx_bps": tx_bps}
    return {name: [value] for name, value in {**row, "dropped_count": 2}.items()}


def subflow_columns(**changes: list[Any]) -> Columns:
    """Return a host's list of two subflows of one connection."""
    columns: Columns = {
        "at_s": [time.time()] * 2, "token": [7, 7], "local_address": ["10.1.1.10", "10.1.2.10"],
        "local_port": [40000, 40001], "remote_address": ["10.2.0.10"] * 2, "remote_port": [5001] * 2,
        "index": [1, 2], "rtt_ms": [10.0, 30.0], "cwnd": [10, 10],
    }  # fmt: skip
    return {**columns, **changes}
