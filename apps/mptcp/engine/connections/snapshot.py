"""A domain as bytes and back: a header in JSON, arrays in numpy's own format, a digest; nothing that could run.

``NFVMPTCP``, version, digest of the rest, then an uncompressed zip of arrays; one of them is the header.
"""

import hashlib
import io
import json
import struct
import zipfile
from dataclasses import asdict
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from apps.mptcp.engine.connections.domain import Announced, Domain
from apps.mptcp.engine.evidence.links import EDGE
from apps.mptcp.engine.evidence.tokens import HOLDER, HOLDERS_USED
from apps.mptcp.engine.subflows.layout import SUBFLOW
from apps.mptcp.engine.thresholds import AssociatorConfig
from nfvportal.common.errors import InvalidInputError

MAGIC: Final = b"NFVMPTCP"
VERSION: Final = 4
HEAD: Final = struct.Struct("<8sI32s")


def write(domain: Domain) -> bytes:
    """Return a domain as bytes."""
    table, groups, hard = domain.table, domain.groups, domain.hard
    header = {
        "config": asdict(domain.config),
        "times": [domain.now_s, domain.swept_us],
        "observers": table.observers,
        "ended": sorted(domain.ended),
        "suspects": sorted(domain.suspects),
        "hosts": list(domain.hosts.groups.values()),
        "announced": list(domain.announced.items()),
        "joins": domain.joins.as_json(),
    }
    buffer = io.BytesIO()
    np.savez(
        buffer,
        allow_pickle=False,
        header=np.frombuffer(json.dumps(header).encode(), np.uint8),
        rows=table.rows[: table.used],
        state=table.state,
        counts=table.counts,
        seen=table.seen,
        label=groups.label[: table.used],
        following=groups.following[: table.used],
        parity=groups.parity[: table.used],
        edges=domain.edges.kept,
        holders=hard.holders[: hard.counts[HOLDERS_USED]],
        of_row=hard.of_row[: table.used],
        name_counts=hard.counts,
    )
    body = buffer.getvalue()
    return HEAD.pack(MAGIC, VERSION, hashlib.sha256(body).digest()) + body


def read(data: bytes) -> Domain:
    """Return the domain that ``write`` wrote.

    Raises:
        InvalidInputError: not a snapshot, of another version, or damaged.
    """
    if len(data) < HEAD.size or data[:8] != MAGIC:
        raise InvalidInputError("snapshot", "must be a snapshot of an association domain")
    _, version, digest = HEAD.unpack_from(data)
    if version != VERSION:
        raise InvalidInputError("snapshot", f"must be of version {VERSION}, is of {version}")
    if hashlib.sha256(data[HEAD.size :]).digest() != digest:
        raise InvalidInputError("snapshot", "must be whole: its digest differs")
    try:
        with np.load(io.BytesIO(data[HEAD.size :]), allow_pickle=False) as loaded:
            arrays = {name: loaded[name] for name in loaded.files}
        return _domain(arrays)
    except (KeyError, ValueError, TypeError, zipfile.BadZipFile) as error:
        raise InvalidInputError("snapshot", f"must hold a domain's arrays: {error}") from error


def _domain(arrays: dict[str, NDArray[Any]]) -> Domain:
    header = json.loads(arrays["header"].tobytes())
    domain = Domain(AssociatorConfig(**header["config"]))
    table, groups, hard, used = domain.table, domain.groups, domain.hard, len(arrays["rows"])
    while len(table.rows) < used:
        if not table.grow():
            raise ValueError("more subflows than its limit")
    hard.grow(len(table.rows))
    for observer in header["observers"]:
        table.name_observer(int(observer))
    table.rows[:used] = _records_like(SUBFLOW, arrays["rows"])
    table.seen[:] = arrays["seen"]
    for array, name in ((table.state, "state"), (table.counts, "counts"), (hard.counts, "name_counts")):
        array[:] = arrays[name]
    for name in ("label", "following", "parity"):
        getattr(groups, name)[:used] = arrays[name]
    hard.of_row[:used] = arrays["of_row"]
    hard.holders = _records_like(HOLDER, arrays["holders"], room=256)
    domain.edges.all, domain.edges.count = _records_like(EDGE, arrays["edges"], room=64), len(arrays["edges"])
    table.rehash()
    hard.rehash()
    domain.now_s, domain.swept_us = header["times"]
    domain.ended, domain.suspects = set(header["ended"]), set(header["suspects"])
    for first, *others in header["hosts"]:
        for address in others:
            domain.hosts.alias(tuple(first), tuple(address))
    for label, told in header["announced"]:
        domain.announced[label] = [
            Announced(row, side, number, tuple(end)) for row, side, number, end in told
        ]
    domain.joins.read_json(header["joins"])
    return domain


def _records_like(layout: np.dtype[np.void], loaded: NDArray[Any], room: int = 0) -> NDArray[Any]:
    """Return loaded records, and at least so much room, in an array of our own layout.

    What numpy loads equals our layout but is not marked as aligned: to the compiler another type, for which it would
    compile everything again, a minute in which the domain stands still.
    """
    if loaded.dtype != layout:
        raise ValueError("the layout of its records is another")
    records = np.zeros(max(room, len(loaded)), layout)
    records[: len(loaded)] = loaded
    return records
