"""Monitor in the manner of NetFlow: packets, bytes, first and last time per flow. Passive.

Parameters: ``flows_max`` (65536): the flow not seen for the longest is forgotten. Bytes are IP lengths as headers
tell them, so copies without payload count right. The server exports the table to ``collector``: ``flow_export``.
"""

from collections.abc import Mapping

from apps.chains.engine.nfs.directions import BOTH_DIRECTIONS
from apps.chains.engine.nfs.network_function import FLOWS_MAX, FlowFunction, FlowTable, State
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.programs.collector import collector_of


class Monitor(FlowFunction):
    """See the module. Attributes: ``counters``: ``packets, bytes``."""

    def __init__(self, params: Mapping[str, object]) -> None:
        super().__init__()
        settings = Settings(params, "params", ("flows_max", "collector", BOTH_DIRECTIONS))
        text = settings.text("collector", 64, "")
        self.collector = collector_of("params.collector", text, may_be_local=False) if text else None
        settings.flag(BOTH_DIRECTIONS, False)
        # Per flow: packets, bytes, first and last microsecond.
        self.flows: FlowTable[list[int]] = FlowTable(settings.integer("flows_max", 1, 1 << 20, FLOWS_MAX))

    def process(self, packet: Packet, at_us: int) -> bool:
        """Account for the packet."""
        key, _ = self.flow_of(packet)
        if not key:
            return True
        size = packet.ip_bytes
        flow = self.flows.touch(key)
        if flow is None:
            self.flows.put(key, [1, size, at_us, at_us])
        else:
            self.flows[key] = [flow[0] + 1, flow[1] + size, flow[2], at_us]
        self.counters["packets"] += 1
        self.counters["bytes"] += size
        return True

    def state(self) -> State:
        """Return the tables, and how many flows were exported."""
        return {**super().state(), "exported": self.flows.forgotten_count}
