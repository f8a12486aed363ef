"""The counters of stream reassembly, with their labels."""

from typing import Final

PROBLEMS: Final = {
    "missing_bytes": "Bytes that were never seen",
    "unknown_packets": "Packets of connections whose start was not seen",
    "unknown_joins": "Joins of connections whose start was not seen",
    "unmapped_packets": "Packets without a data sequence mapping",
    "conflicting_packets": "Packets that contradict earlier ones",
    "fragmented_packets": "Fragmented packets",
    "overflow_packets": "Packets beyond the memory limit",
    "evicted_connections": "Connections evicted from a full table",
}
COUNTERS: Final = {
    "connections": "MPTCP connections",
    "subflows": "Subflows",
    "fallbacks": "Fallbacks to TCP",
    "reassembled_bytes": "Bytes reassembled",
    "duplicate_bytes": "Duplicate bytes removed",
    "released_connections": "Connections released",
    "blocked_connections": "Connections blocked",
    "blocked_packets": "Packets of blocked connections",
    "unreported_blocks": "Blocks that stayed on the device because of the rate limit",
    **PROBLEMS,
}
