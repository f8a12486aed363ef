"""What a rule over flows matches: prefixes, a protocol, ports."""

from collections.abc import Iterator
from dataclasses import dataclass

from apps.chains.engine.nfs.settings import PortSet, Prefix, Settings
from apps.chains.engine.packets.packet import WITH_PORTS

MATCH_FIELDS = ("src", "dst", "proto", "src_port", "dst_port")


@dataclass(frozen=True, slots=True)
class FlowMatch:
    """A set of flows; ``None`` and empty mean any."""

    src: Prefix | None
    dst: Prefix | None
    proto: int | None
    src_port: PortSet
    dst_port: PortSet

    def has(self, version: int, key: bytes, has_ports: bool) -> bool:
        """Whether a flow lies inside.

        Args:
            version: IP version; ``key``: see ``Packet.flow_key``.
            has_ports: whether the ports in the key are known; without, and for ICMP, only rules for any port match.
        """
        if not self.has_ends(version, key):
            return False
        src_port, dst_port = ports_of(key) if has_ports else (None, None)
        return self.src_port.has(src_port) and self.dst_port.has(dst_port)

    def has_ends(self, version: int, key: bytes) -> bool:
        """Whether addresses and protocol match, whatever the ports."""
        size = (len(key) - 5) // 2
        if self.proto is not None and key[-1] != self.proto:
            return False
        if self.src is not None and not self.src.has(version, int.from_bytes(key[:size], "big")):
            return False
        return self.dst is None or self.dst.has(version, int.from_bytes(key[size : 2 * size], "big"))

    def patterns(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield for each version of IP that may match: a mask of the key, and what ``has_ends`` wants under it."""
        proto_mask, proto = (0, 0) if self.proto is None else (0xFF, self.proto)
        for version, size in ((4, 4), (6, 16)):
            ends = [end or Prefix(version, 0, 0) for end in (self.src, self.dst)]
            if all(end.version == version for end in ends):
                yield (
                    b"".join(end.mask.to_bytes(size) for end in ends) + proto_mask.to_bytes(5),
                    b"".join(end.network.to_bytes(size) for end in ends) + proto.to_bytes(5),
                )


ANY = FlowMatch(None, None, None, PortSet(), PortSet())


def ports_of(key: bytes) -> tuple[int, int] | tuple[None, None]:
    """Return the ports of a flow; identifiers of ICMP are none."""
    if key[-1] not in WITH_PORTS:
        return None, None
    return int.from_bytes(key[-5:-3], "big"), int.from_bytes(key[-3:-1], "big")


def rule_name(index: int, item: Settings) -> str:
    """Return what counters call a rule.

    >>> rule_name(0, Settings({"dst_port": [23, 80], "action": "deny"}, "", ("action", "dst_port")))
    'rule 1: action deny, dst_port 23 80'
    """
    said = sorted(
        (name, value if isinstance(value, list) else [value]) for name, value in item.values.items()
    )
    return f"rule {index + 1}: {', '.join(' '.join(map(str, [name, *values])) for name, values in said)}"


def read_match(item: Settings) -> FlowMatch:
    """Return the match in an object with the fields ``MATCH_FIELDS``."""
    return FlowMatch(
        item.prefix("src"),
        item.prefix("dst"),
        item.protocol("proto"),
        item.ports("src_port"),
        item.ports("dst_port"),
    )
