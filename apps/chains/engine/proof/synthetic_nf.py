"""Network functions made from a profile: they do exactly what it declares, as much of it as they can.

What such a function writes, remembers and drops is a hash of all it may read and remember, so a plan that lets
it see a wrong value, miss a packet or see one too many shows in output or state. They play types that nobody can run.

What a profile means here, where the catalogue leaves room: a field that is written and also read may be left alone for
some packets, one that is only written gets a new value every time; ``ttl_dec`` takes one off the TTL and is then
the only change to it; ``len_change`` makes the payload longer or shorter and needs it in reads and writes;
``adds_header`` and ``removes_header`` insert and remove an authentication header.
"""

import hashlib
from typing import Final

from apps.chains.engine.analysis.pairs import decrements_ttl, reads_of, writes_of
from apps.chains.engine.chain import Chain
from apps.chains.engine.fields import FIVE_TUPLE, Field
from apps.chains.engine.nfs.network_function import BaseFunction, State
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.replies import REJECTION, Reply
from apps.chains.engine.profiles import ActionProfile, Flag, StateScope

_PACKED_ORDER: Final = {field: index for index, field in enumerate(Field)}


def _digest(*parts: object) -> bytes:
    return hashlib.blake2b(repr(parts).encode(), digest_size=16).digest()


class SyntheticNf(BaseFunction):
    """A network function that obeys its profile and uses all of it.

    Args:
        profile: what it does.
        seed: makes it differ from others with the same profile.
        pool: memory shared with others of the same ``shared_state``; ``None`` for its own.
    """

    def __init__(self, profile: ActionProfile, seed: int, pool: dict[str, str] | None = None) -> None:
        super().__init__()
        self.profile = profile
        self.seed = seed
        self._memory: dict[str, str] = {} if pool is None else pool
        self._reads = sorted(reads_of(profile), key=_PACKED_ORDER.__getitem__)
        self._keys = [field for field in self._reads if field in FIVE_TUPLE]
        self._drop_reads = sorted(profile.dropped_by, key=_PACKED_ORDER.__getitem__)
        self._writes = sorted(writes_of(profile), key=_PACKED_ORDER.__getitem__)

    def process(self, packet: Packet, at_us: int) -> bool:
        """Read, remember, decide, write."""
        values = [packet.get(field) for field in self._reads]
        seen = _digest(self.seed, values, at_us)
        memory = self._remember(packet, seen) if self.profile.remembers else b""
        if self.profile.drops:
            tested = [packet.get(field) for field in self._drop_reads]
            if _digest(self.seed, tested, memory)[0] < 64:
                self.counters["dropped"] += 1
                if self.profile.replies:
                    self.reply = (None, REJECTION, Reply(_digest(seen, memory)))[seen[0] % 3]
                return False
        self._write(packet, seen, memory)
        self._restructure(packet, seen)
        return True

    def _remember(self, packet: Packet, seen: bytes) -> bytes:
        is_per_flow = self.profile.state is StateScope.FLOW and not self.profile.shared_state
        key = _digest([packet.get(field) for field in self._keys]).hex() if is_per_flow else "all"
        memory = _digest(self._memory.get(key, ""), seen)
        self._memory[key] = memory.hex()
        return memory

    def _write(self, packet: Packet, seen: bytes, memory: bytes) -> None:
        has_len_change = Flag.LEN_CHANGE in self.profile.flags
        for field in self._writes:
            chosen = _digest(seen, memory, field.value)
            if field in self.profile.reads and chosen[0] < 48:
                continue
            if field is not Field.PAYLOAD:
                packet.set(field, int.from_bytes(chosen, "big"))
                continue
            payload = packet.get(field)
            if isinstance(payload, bytes):
                size = len(payload) + (chosen[1] % 9 - 4 if has_len_change else 0)
                packet.set(field, (chosen * (max(size, 0) // 16 + 1))[: max(size, 0)])
        if decrements_ttl(self.profile):
            ttl = packet.get(Field.IP_TTL)
            if isinstance(ttl, int):
                packet.set(Field.IP_TTL, max(ttl - 1, 0))

    def _restructure(self, packet: Packet, seen: bytes) -> None:
        if self.profile.removes_header:
            packet.remove_ah()
        if self.profile.adds_header:
            packet.add_ah(256 + self.seed % 1000, int.from_bytes(seen[:4], "big"), seen[4:])

    def state(self) -> State:
        """Return the memory."""
        return {"memory": dict(sorted(self._memory.items()))}


def synthetic_nfs(chain: Chain) -> list[SyntheticNf]:
    """Return a new network function per instance of a chain; those with one ``shared_state`` share their memory."""
    pools: dict[str, dict[str, str]] = {}
    return [
        SyntheticNf(
            nf.profile,
            index,
            pools.setdefault(nf.profile.shared_state, {}) if nf.profile.shared_state else None,
        )
        for index, nf in enumerate(chain.nfs)
    ]
