"""Which shortcuts bulk traffic may take on a path without changing the chain's output."""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import Any, Final

from apps.chains.engine.nfs.network_function import FLOWS_MAX
from apps.chains.engine.plane.operators import OperatorTable
from nfvportal.sdk.nf_parameters import RELEASES_FLOWS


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
# An NF sees an offloaded flow only by its probes. In a smaller table, one burst of new flows could replace it.
TABLE_MIN: Final = 4096
RELEASED_FLOWS_MAX: Final = 65_536


def long_frames_for(nfs: Iterable[Mapping[str, Any]]) -> LongFrames:
    """Return what a path with these NFs needs; each has the keys ``type`` and ``params``.

    >>> long_frames_for([{"type": "nat"}, {"type": "ids"}]).value
    'payload'
    """
    types = {nf["type"] for nf in nfs}
    if types <= _HEADER_TYPES:
        return LongFrames.HEADERS
    return LongFrames.PAYLOAD if types <= _PAYLOAD_TYPES else LongFrames.SEGMENTS


def table_flows(nf: Mapping[str, Any]) -> int:
    """Return how many flows an NF on an offloaded path remembers.

    >>> table_flows({"type": "nat", "params": {"port_low": 65000}})
    536
    """
    if nf["type"] not in _OFFLOADABLE:
        return RELEASED_FLOWS_MAX
    params = nf["params"]
    ports = (params.get("port_high") or 65_535) - (params.get("port_low") or 1024) + 1
    return int(min(ports if nf["type"] == "nat" else FLOWS_MAX, params.get("flows_max") or FLOWS_MAX))


def is_offloadable(nf: Mapping[str, Any]) -> bool:
    """Whether the kernel may forward any established flow in place of this NF."""
    return nf["type"] in _OFFLOADABLE and not nf.get("reassembly") and table_flows(nf) >= TABLE_MIN


def releases_flows(params: Mapping[str, Any]) -> bool:
    """Whether an NF's parameters allow it to release flows."""
    return params.get(RELEASES_FLOWS) is True


def _takes_pieces(nf: Mapping[str, Any]) -> bool:
    """Whether an NF's result for each segment is only to pass or drop it, or is the same for all segments.

    A piece gets no reply. A URL filter rejects all later packets too, so its reset answers the retransmission.
    """
    return (
        bool(nf.get("port"))
        or nf["type"] in _PAYLOAD_TYPES
        or (nf.get("writes") == [] and (not nf.get("may_reply") or nf["type"] == "url_filter"))
    )


def long_frame_fields(nfs: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Return how offloaded frames pass a path or segment with these NFs."""
    needed = LongFrames.SEGMENTS if any(nf.get("reassembly") for nf in nfs) else long_frames_for(nfs)
    takes_pieces = needed is not LongFrames.HEADERS and all(map(_takes_pieces, nfs))
    return {"long_frames": needed, **({"takes_pieces": True} if takes_pieces else {})}


def bulk_to_json(
    table: OperatorTable, nfs: Sequence[Mapping[str, Any]], *, offloads_flows: bool
) -> dict[str, Any]:
    """Return the fields of a path's spec; ``nfs`` are those of the whole chain.

    A classifier uses ``takes_pieces`` and ``offloads_released`` only if all servers of the path know pieces and probes.
    """
    met = [nfs[operator.nf_index] for operator in table.operators if operator.nf_index is not None]
    others = [nf for nf in met if not is_offloadable(nf)]
    fields: dict[str, Any] = {**long_frame_fields(met), "is_offloadable": offloads_flows and not others}
    if offloads_flows and all(releases_flows(nf["params"]) and not nf.get("port") for nf in others):
        fields |= {
            "offloads_released": bool(others),
            "table_flows": min(map(table_flows, met), default=FLOWS_MAX),
        }
    return fields
