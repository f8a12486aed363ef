"""The kernel set of captures, sensors and the association: ``warm_up`` calls each kernel once."""

from typing import Final

from apps.mptcp.engine.answers.values import FlowKey
from apps.mptcp.engine.connections.associator import Associator
from apps.mptcp.engine.packets import capture
from apps.mptcp.engine.packets.records import Has, PacketRecords, TcpFlag, address_text
from apps.mptcp.engine.packets.sampled import SampledDecoder
from apps.mptcp.engine.thresholds import AssociatorConfig
from nfvportal.datapath.plane.jit.kernels import build

_START_US: Final = 1_700_000_000_000_000
_HOST: Final = 0xFFFF << 32
_NARROW: Final = Has.DSN | Has.DATA_ACK
_WIDE: Final = _NARROW | Has.DSN_64 | Has.DATA_ACK_64


def warm_up() -> None:
    """Run decoders and association once over a few made packets that need every compiled function."""
    capture.warm_up()
    SampledDecoder(0, 0).decode(b"")
    machine = Associator(AssociatorConfig(forget_s=120.0))
    for turn in range(3):
        at = 1 + 1000 * turn
        packets = [
            {"has": has, "dsn": base + at, "data_ack": 2 * base + at, "ssn": at, "seq": at, "src_lo": host,
             "src_port": port}
            for port in (1, 2)
            for has, base, host in ((_WIDE, 7 << 40, _HOST + 1), (_NARROW, 3_000_000, _HOST + 2))
        ]  # fmt: skip
        machine.step(_records(turn, *packets), _START_US / 1e6 + turn)
        machine.tick(_START_US / 1e6 + turn)
    opening = {
        "has": Has.CAPABLE | Has.KEY | Has.PEER_KEY | Has.CAPABLE_MAP,
        "version": 1,
        "seq": 1,
        "ssn": 1,
    }
    address = {"address_id": 2, "added_lo": _HOST + 4, "src_port": 5}
    records = _records(
        3,
        {**opening, "key": 11, "peer_key": 12, "src_port": 5},
        {**opening, "key": 13, "peer_key": 13, "src_port": 6},  # a box sent the keys back
        {**address, "has": Has.ADD_ADDR},
        {**address, "has": Has.REMOVE_ADDR},
    )
    machine.step(records, machine.now_s)
    machine.lookup(FlowKey(address_text(0, _HOST + 1), 1, address_text(0, _HOST + 9), 443))
    machine.connections()
    domain = machine.domain
    domain.groups.unite(0, 1, 0)
    domain.regroup({domain.groups.label.item(0): domain.groups.members(0)})
    machine = Associator.restore(machine.snapshot())
    machine.tick(machine.now_s + 1000.0)  # all are forgotten


def _records(turn: int, *packets: dict[str, int]) -> PacketRecords:
    """Return packets of one second to one server, given what else they say."""
    records = PacketRecords.zeros(len(packets))
    for k, packet in enumerate(packets):
        usual = {"at_us": _START_US + turn * 1_000_000 + k, "src_lo": _HOST + 3, "dst_lo": _HOST + 9, "dst_port": 443,
                 "tcp_flags": TcpFlag.ACK, "map_bytes": 10, "payload_bytes": 10}  # fmt: skip
        for name, value in (usual | packet).items():
            records.array[name][k] = value
    return records


if __name__ == "__main__":
    build(__spec__.name)
