"""The layers of one side, for the fast path and for Python; see ``engine/plane/layers``."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from apps.chains.agent.classifier.fast.tracking import ConnectionTracker, is_of_other_chain
from apps.chains.agent.classifier.matching import INGRESS
from apps.chains.agent.fast.functions import rule_table
from apps.chains.engine.nfs.network_function import FlowFunction
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.plane.layers import Layer
from apps.chains.engine.plane.return_path import direction_of
from nfvportal.datapath.plane.headers import BACK, tcp_flags
from nfvportal.datapath.plane.jit.kernels import inlined
from nfvportal.datapath.plane.memory import load64
from nfvportal.datapath.plane.records import Record, word
from nfvportal.datapath.plane.rule_table import RuleTable, rule_value
from nfvportal.datapath.plane.shared_memory import SharedMemory

# Added to the address of a fork, for flows that it may yield.
_MAY_YIELD: Final = 1


class LayerRecord(Record):
    """One layer that has matches. The next one follows it in memory."""

    rules = word()  # they give its fork; 0 behind the last layer
    outbound_skips = word()  # rules for the flows that skip it if the LAN opened them; 0 if none do
    chain = word()
    side = word()


@inlined
def fork_of(tracker: int, layer: int, frame: int, seen: int) -> int:
    """Return the fork of a layer if a plain packet passes it, or else 0."""
    fork = rule_value(0, load64(layer + LayerRecord.rules), seen)
    skips, side = load64(layer + LayerRecord.outbound_skips), load64(layer + LayerRecord.side)
    if fork & _MAY_YIELD or (fork and skips and rule_value(0, skips, seen)):
        key, chain = seen + side * BACK, load64(layer + LayerRecord.chain)
        if is_of_other_chain(tracker, key, tcp_flags(frame, seen), chain, 1 - side):
            return 0
    return fork & ~_MAY_YIELD


class LayerTable:
    """The layers for packets that come in at a side.

    Args:
        fork_at: returns the address of a path's fork.

    Attributes:
        address: of the first ``LayerRecord``.
    """

    def __init__(
        self, layers: Sequence[Layer], side: int, tracker: ConnectionTracker, fork_at: Callable[[int], int]
    ) -> None:
        self._side, self._tracker, self._ports = side, tracker, FlowFunction()
        self._layers = [layer for layer in layers if layer.matches]
        self._memory = SharedMemory((len(self._layers) + 1) * LayerRecord.BYTES)
        self._tables: list[RuleTable] = []
        self.address = self._memory.address
        # By path: the index of the first layer behind it.
        self._behind: dict[int, int] = {}
        count = 0
        for layer in layers:
            if layer.matches:
                self._write(count, layer, fork_at(layer.path))
                count += 1
            self._behind[layer.path] = count

    def _write(self, index: int, layer: Layer, fork: int) -> None:
        always = [(skip.match, 0) for skip in layer.skips if not skip.is_outbound_only]
        own = [(match, fork) for match in layer.own]
        others = [(match, fork | _MAY_YIELD if layer.yields_to else fork) for match in layer.matches]
        self._tables.append(rule_table([*always, *own, *others], 0))
        fields = {
            LayerRecord.rules: self._tables[-1].address,
            LayerRecord.chain: direction_of(layer.path)[0],
            LayerRecord.side: self._side,
        }
        if outbound := [skip for skip in layer.skips if skip.is_outbound_only]:
            self._tables.append(rule_table(((skip.match, 1) for skip in outbound), 0))
            fields[LayerRecord.outbound_skips] = self._tables[-1].address
        self._memory.fill(fields, index * LayerRecord.BYTES)

    def address_behind(self, path: int) -> int:
        """Return the address of the first layer behind a path; 0 if there is none."""
        index = self._behind.get(path, len(self._layers))
        return self.address + index * LayerRecord.BYTES if index < len(self._layers) else 0

    def paths_of(self, frame: bytes, behind: int = 0, *, is_reply: bool = False) -> Iterator[int]:
        """Yield the paths that take a frame as it is now: all, or those behind one path.

        Args:
            is_reply: an NF made it for a request that it dropped, so its connection may not be noted.
        """
        layers = self._layers[self._behind.get(behind, len(self._layers)) :] if behind else self._layers
        if not layers:
            return
        packet = parse(frame)
        key, has_ports = self._ports.flow_of(packet)
        for layer in layers:
            if not layer.has(packet, key, has_ports):
                continue
            skip = layer.skip_of(packet, key, has_ports)
            if skip and not skip.is_outbound_only:
                continue
            if skip or layer.may_yield(packet, key, has_ports):
                is_outbound = (self._side == INGRESS) != is_reply
                assumed = is_outbound and skip is not None
                if self._tracker.is_of_other_chain(key, packet.tcp_flags, layer.path, assumed=assumed):
                    continue
            yield layer.path

    def note(self, frame: bytes, path: int) -> None:
        """Note the connection of a frame that has left a path."""
        if (packet := parse(frame)).ip_version:
            self._tracker.note(self._ports.flow_of(packet)[0], packet.tcp_flags, path)
