"""Two uses of a 4-tuple without a pause between them."""

from apps.mptcp.engine.packets.records import Has
from tests.support.mptcp_wire import SYN, Wire
from tests.unit.mptcp.engine.sample_subflows import FAR, LTE, WIFI, are_siblings, found


def test_a_port_that_is_used_again_at_once_does_not_join_its_two_connections() -> None:
    """The sample has neither the close nor the SYN."""
    wire = Wire()
    for step in range(40):
        old, new = (first + 1000 * step for first in (600_000_000, 3_500_000_000))
        wire.data(LTE, step / 5, old, ack=5, wide=False)
        wire.data(FAR, step / 5, new, ack=1 << 30, wide=False)
        wire.data(WIFI, step / 5, old if step < 20 else new, ack=5 if step < 20 else 1 << 30, wide=False)
    machine = wire.run()
    assert not are_siblings(machine, LTE, FAR)
    assert not are_siblings(machine, LTE, WIFI)
    assert found(machine, WIFI).subflows[-1].epoch == 1


def test_a_syn_after_data_starts_another_use_of_the_port() -> None:
    wire = Wire()
    wire.ack(WIFI, 0, 77, wide=False)
    wire.put(WIFI, 0.5, tcp_flags=SYN, seq=9999, has=int(Has.CAPABLE), version=1)
    assert found(wire.run(), WIFI).subflows[0].epoch == 1
