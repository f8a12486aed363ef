"""Rows ``hostile`` of suite ``mptcp``: packets made to hurt. Time is linear, memory bounded, nobody joined wrongly.

By itself: ``python -m tests.benchmarks.mptcp_hostile [PACKETS]`` measures once, in a process of its own.
"""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any, Final

import numpy as np

from apps.mptcp.engine.connections.association import CaptureAssociation, associate
from apps.mptcp.engine.evidence.token_table import derive
from apps.mptcp.engine.packets.records import Has, PacketRecords, TcpFlag
from nfvportal.common.layout import IMPORT_ROOT
from nfvportal.server.bench.rows import BenchOptions, Row, peak_bytes

PACKETS: Final = 1_000_000
LINEAR_GOAL, MEMORY_GOAL_BYTES = 1.5, 1e9
BATCH: Final = 16_384
START_US: Final = 1_700_000_000_000_000
SERVER: Final = (0xFFFF << 32) + 0x0A090001
KEY: Final = 2  # of the server, for everybody
WIDE: Final = int(Has.DSN | Has.DSN_64 | Has.DATA_ACK | Has.DATA_ACK_64)
NARROW: Final = int(Has.DSN | Has.DATA_ACK)


def packets(numbers: Any, **columns: Any) -> PacketRecords:
    """Return a packet of each of some clients, a hundred a millisecond."""
    records = PacketRecords.zeros(len(numbers))
    values = {
        "at_us": START_US + numbers * 10, "src_lo": (0xFFFF << 32) + 0x0B000000 + numbers, "src_port": 4000,
        "dst_lo": SERVER, "dst_port": 443, "tcp_flags": int(TcpFlag.ACK), "seq": 1, "ssn": 1, "map_bytes": 100,
        "payload_bytes": 100, **columns,
    }  # fmt: skip
    for name, value in values.items():
        getattr(records, name)[:] = value
    return records


def equal_32(numbers: Any) -> PacketRecords:
    """Strangers that all show one number, of 32 bits."""
    return packets(numbers, has=NARROW, dsn=5, data_ack=7)


def equal_64(numbers: Any) -> PacketRecords:
    """Strangers that all show one number, of 64 bits."""
    return packets(numbers, has=WIDE, dsn=5 << 50, data_ack=7 << 50)


def equal_ends(numbers: Any) -> PacketRecords:
    """Strangers whose data all end at one number."""
    return packets(numbers, has=int(Has.DSN | Has.DSN_64 | Has.DATA_FIN), dsn=9 << 51, map_bytes=1)


def equal_keys(numbers: Any) -> PacketRecords:
    """Handshakes that all carry one key of the server."""
    has = int(Has.CAPABLE | Has.KEY | Has.PEER_KEY)
    return packets(numbers, has=has, version=1, key=numbers.astype(np.uint64) + np.uint64(99), peer_key=KEY)


def joins(numbers: Any) -> PacketRecords:
    """Joins without end, that name one token; nothing says that they are false."""
    token = derive(KEY + 1, 1)[0]
    return packets(
        numbers, has=int(Has.JOIN | Has.TOKEN), tcp_flags=int(TcpFlag.SYN), token=token, seq=numbers
    )


def withdrawals(numbers: Any) -> PacketRecords:
    """One subflow of the connection with the joins takes addresses back and announces others, without end."""
    joined = joins(numbers * 0 + 1)
    even = numbers % 2 == 0
    joined.tcp_flags[1:] = int(TcpFlag.ACK)
    joined.has[1:] = np.where(even, int(Has.REMOVE_ADDR), int(Has.ADD_ADDR))[1:]
    joined.address_id[:], joined.added_lo[:], joined.at_us[:] = (
        numbers % 256,
        numbers,
        START_US + numbers * 10,
    )
    return joined


def jumps(numbers: Any) -> PacketRecords:
    """Pairs of honest siblings whose clocks jump by hours with each packet."""
    pair = (numbers // 40).astype(np.uint64)
    first = (pair + np.uint64(1)) * np.uint64(0x9E3779B97F4A7C15)
    return packets(
        numbers, has=WIDE, src_lo=(0xFFFF << 32) + 0x0C000000 + numbers // 40, src_port=1 + numbers % 2, dsn=first,
        data_ack=first ^ np.uint64(0xFFFFFFFFFFFF0000), at_us=START_US + numbers * 7_777_777_777 % 86_400_000_000,
    )  # fmt: skip


ATTACKS: Final[dict[str, Callable[[Any], PacketRecords]]] = {
    one.__name__: one for one in (equal_32, equal_64, equal_ends, equal_keys, joins, withdrawals, jumps)
}
HONEST: Final = {"joins": None, "withdrawals": None, "jumps": 2}


def measure(count: int) -> dict[str, Any]:
    """Take so many packets, the same share of each attack, each by an engine of its own; return what it took."""
    associate([attack(np.arange(200)) for attack in ATTACKS.values()])  # compiled, or loaded
    before = peak_bytes()
    seconds, wrong = {}, {}
    for name, attack in ATTACKS.items():
        association = CaptureAssociation()
        numbers = np.arange(count // len(ATTACKS))
        started_s = time.process_time()
        for start in range(0, len(numbers), BATCH):
            association.take(attack(numbers[start : start + BATCH]))
        domain = association.finish().domain
        seconds[name] = round(time.process_time() - started_s, 3)
        live = domain.table.live_rows()
        sizes = np.unique(domain.groups.label[live], return_counts=True)[1]
        allowed = HONEST.get(name, 1)
        wrong[name] = 0 if allowed is None else int(sizes[sizes > allowed].sum())
    peak = peak_bytes()
    return {"seconds": seconds, "joined_wrongly": wrong, "bytes": peak - before}


def worker(count: int) -> dict[str, Any]:
    """Measure in a process of its own."""
    command = [sys.executable, "-m", "tests.benchmarks.mptcp_hostile", str(count)]
    done = subprocess.run(command, cwd=IMPORT_ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-4000:]
    found: dict[str, Any] = json.loads(done.stdout)
    return found


def hostile_rows(options: BenchOptions) -> list[Row]:
    """Return time against a tenth of the packets, memory, and who was joined wrongly."""
    count = PACKETS // (10 if options.quick else 1)
    few, many = worker(count // 10), worker(count)
    took_s = [sum(one["seconds"].values()) for one in (few, many)]
    detail = {"seconds": many["seconds"], "quick": options.quick}
    return [
        Row("hostile: time a packet, over that of a tenth of them", took_s[1] / took_s[0] / 10, "ratio",
            goal=LINEAR_GOAL, n=count, detail=detail),
        Row("hostile: packets", count / took_s[1], "packets/s", better="higher", n=count),
        Row("hostile: memory", float(many["bytes"]), "B", goal=MEMORY_GOAL_BYTES, n=count),
        Row("hostile: subflows joined wrongly", float(sum(many["joined_wrongly"].values())), "count", goal=0.0,
            n=count, detail=many["joined_wrongly"]),
    ]  # fmt: skip


if __name__ == "__main__":
    print(json.dumps(measure(int(sys.argv[1]) if len(sys.argv) > 1 else PACKETS)))
