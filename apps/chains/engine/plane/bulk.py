"""Which shortcuts bulk traffic may take on a path without changing the chain's output."""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import Any, Final

from apps.chains.engine.plane.operators import OperatorTable


class LongFrames(StrEnum):
    """What the NFs of a path must see of an offloaded TCP frame."""

    SEGMENTS = "segments"  # each packet as it would be on the wire
    PAYLOAD = "payload"  # all bytes, in pieces of any size
    HEADERS = "headers"


# These treat all packets of a flow alike, and change at most its addresses and ports.
_OFFLOADABLE: Final = frozenset({"firewall", "nat", "load_balancer", "monitor"})
_HEADER_TYPES: Final = _OFFLOADABLE | {"header_enrichment"}
# Not ``ips``: it would also drop the segments before a match.
_PAYLOAD_TYPES: Final = _HEADER_TYPES | {"ids", "dpi"}
# An NF sees an offloaded flow only twice a second. A smaller table could forget the flow in between.
TABLE_MIN: Final = 4096


def long_frames_for(nfs: Iterable[Mapping[str, Any]]) -> LongFrames:
    """Return what a path with these NFs needs; each has the keys ``type`` and ``params``.

    >>> long_frames_for([{"type": "nat"}, {"type": "ids"}]).value
    'payload'
    """
    types = {nf["type"] for nf in nfs}
    if types <= _HEADER_TYPES:
        return LongFrames.HEADERS
    return LongFrames.PAYLOAD if types <= _PAYLOAD_TYPES else LongFrames.SEGMENTS


def is_offloadable(nf: Mapping[str, Any]) -> bool:
    """Whether the kernel may forward an established flow in place of this NF.

    >>> is_offloadable({"type": "nat", "params": {"port_low": 65000}})
    False
    """
    if nf["type"] not in _OFFLOADABLE:
        return False
    params = nf["params"]
    ports = (params.get("port_high") or 65_535) - (params.get("port_low") or 1024) + 1
    return min(ports, params.get("flows_max") or TABLE_MIN) >= TABLE_MIN


def bulk_to_json(
    table: OperatorTable, nfs: Sequence[Mapping[str, Any]], *, offloads_flows: bool
) -> dict[str, object]:
    """Return the fields of a path's spec; ``nfs`` are those of the whole chain."""
    met = [nfs[operator.nf_index] for operator in table.operators if operator.nf_index is not None]
    if any(nf.get("reassembly") for nf in met):
        return {"long_frames": LongFrames.SEGMENTS.value, "is_offloadable": False}
    return {
        "long_frames": long_frames_for(met).value,
        "is_offloadable": offloads_flows and all(map(is_offloadable, met)),
    }
