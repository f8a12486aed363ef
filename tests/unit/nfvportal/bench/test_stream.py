"""How long a way was interrupted follows from the packets that were lost, however unevenly they were sent."""

from tests.benchmarks.stream import interruption_ms, pause_ms


def packets(*lost: int, late_s: float = 0.0) -> list[tuple[float, float | None]]:
    """Ten packets at an even pace but the fifth, which the sender forgot for a while; half a millisecond on the way."""
    sent_s = [number / 1000 + (late_s if number == 5 else 0) for number in range(10)]
    return [(at_s, None if number in lost else at_s + 0.0005) for number, at_s in enumerate(sent_s)]


def test_a_lost_packet_is_a_millisecond() -> None:
    assert interruption_ms(packets()) == 0
    assert round(interruption_ms(packets(3, 4, 7)), 6) == 3
    assert round(interruption_ms(packets(8, 9)), 6) == 2, "until the end"


def test_a_sender_that_pauses_makes_no_interruption_but_may_hide_its_end() -> None:
    assert interruption_ms(packets(late_s=0.0009)) == 0
    assert round(pause_ms(packets(late_s=0.0009)), 6) == 1.9
    assert round(interruption_ms(packets(4, late_s=0.0009)), 6) == 1.9
