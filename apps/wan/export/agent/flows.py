"""Counts the flows through the gateway in nftables sets, with the addresses that the site's hosts have.

A key holds at most five fields, so a second set has the interfaces of each pair of addresses.
"""

import struct
import time
from collections.abc import Iterator, Mapping
from typing import Final

from nfvportal.common.export.ipfix import FlowRecord
from nfvportal.datapath.linux.nft_state import counted_traffic, named_counters
from nfvportal.datapath.linux.nftables import FAMILIES, chain, named_set
from nfvportal.datapath.linux.numbers import FLOWS_FORWARD, FLOWS_INPUT, FLOWS_OUTPUT, PROXY_MARK

TABLE: Final = "nfvportal_wan_flows"
# An entry must outlast the time between two reads.
MAX_FLOWS, EVERY_S, IDLE_S = 65_535, 10.0, 25
_TAIL: Final = struct.Struct("!B3xH2xH2x")  # of a flow's key, after both addresses
_INTERFACES: Final = struct.Struct("=II")
_PORTS: Final = struct.Struct("!HHB")
# Protocols without ports have a set of their own, whose key ends with the protocol.
_SETS: Final = ("flows", "others")


def flow_tables() -> str:
    """Return the tables."""
    tables = []
    for version, ip in FAMILIES.items():
        kinds, ends = f"ipv{version}_addr . ipv{version}_addr", f"{ip} saddr . {ip} daddr"
        flow = f"{ends} . meta l4proto . th sport . th dport"
        limits = f"size {MAX_FLOWS}; flags dynamic, timeout; timeout {IDLE_S}s"
        parts = (
            named_set("flows", f"{kinds} . inet_proto . inet_service . inet_service; {limits}", ()),
            named_set("others", f"{kinds} . inet_proto; {limits}", ()),
            named_set("ways", f"{kinds} . iface_index . iface_index; {limits}", ()),
            "counter uncounted {\n}",
            chain(
                "count",
                "",
                f"update @ways {{ {ends} . iif . oif counter }}",
                f"meta l4proto {{ tcp, udp }} update @flows {{ {flow} counter }} accept",
                f"meta l4proto != {{ tcp, udp }} update @others {{ {ends} . meta l4proto counter }} accept",
                'counter name "uncounted"',
            ),
            chain("forward", FLOWS_FORWARD, "goto count"),
            chain("input", FLOWS_INPUT, f"meta mark {PROXY_MARK:#x} fib daddr type != local goto count"),
            chain("output", FLOWS_OUTPUT, "meta l4proto tcp fib saddr type != local goto count"),
        )
        tables.append("\n".join([f"table {ip} {TABLE} {{", *parts, "}\n"]))
    return "".join(tables)


class FlowCounts:
    """Follows one installation of the tables. Its methods block."""

    def __init__(self) -> None:
        self._counts: dict[str, Mapping[bytes, tuple[int, int]]] = {}
        self._read_at_us = time.time_ns() // 1000

    def records(self) -> Iterator[FlowRecord]:
        """Yield what each flow has carried since the last call."""
        first_us, self._read_at_us = self._read_at_us, time.time_ns() // 1000
        flows = [(name, *each) for name in _SETS for each in self._growth(name)]
        by_packets = sorted(self._growth("ways"), key=lambda each: each[1])
        ways = {
            key[: -_INTERFACES.size]: _INTERFACES.unpack(key[-_INTERFACES.size :]) for key, _, _ in by_packets
        }
        for name, key, packet_count, byte_count in flows:
            tail = key[-_TAIL.size :] if name == "flows" else key[-4:].ljust(_TAIL.size, b"\0")
            ends = key[: -_TAIL.size if name == "flows" else -4]
            protocol, *ports = _TAIL.unpack(tail)
            counts = packet_count, byte_count, first_us, self._read_at_us
            yield FlowRecord(ends + _PORTS.pack(*ports, protocol), *counts, *ways.get(ends, (0, 0)))

    @staticmethod
    def uncounted() -> int:
        """Return the packets of the flows that the sets had no room for."""
        return named_counters(TABLE)["uncounted"]

    def _growth(self, name: str) -> Iterator[tuple[bytes, int, int]]:
        before, self._counts[name] = self._counts.get(name, {}), counted_traffic(TABLE, name)
        for key, (packet_count, byte_count) in self._counts[name].items():
            earlier = before.get(key, (0, 0))
            earlier = earlier if earlier[0] <= packet_count else (0, 0)  # it has expired, and begun again
            if packet_count > earlier[0]:
                yield key, packet_count - earlier[0], max(byte_count - earlier[1], 0)
