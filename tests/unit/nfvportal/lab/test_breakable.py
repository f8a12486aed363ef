"""What a fault does by itself over time: it ends, it flaps, it gives way to the next one."""

import asyncio
import time

import pytest

from nfvportal.lab.breakable import Breakable
from nfvportal.lab.faults import Fault
from tests.support.waiting import PATIENCE_S


class Recorder(Breakable):
    """Notes when frames would be lost."""

    def __init__(self) -> None:
        super().__init__("wire")
        self.turns: list[str] = []
        self._turned = asyncio.Condition()

    async def _switch(self, fault: Fault | None) -> float:
        async with self._turned:
            self.turns.append(fault.kind if fault else "whole")
            self._turned.notify_all()
        return time.time()

    async def until(self, count: int) -> None:
        async with asyncio.timeout(PATIENCE_S), self._turned:
            await self._turned.wait_for(lambda: len(self.turns) >= count)


async def test_a_flapping_wire_comes_and_goes_until_it_is_restored() -> None:
    wire = Recorder()
    await wire.set_fault(Fault("wire", "flap", value=0.01))
    await wire.until(4)
    assert wire.turns[:4] == ["flap", "whole", "flap", "whole"]
    assert wire.fault is not None, "also while frames pass: it will go again"
    await wire.set_fault(None)
    turns = len(wire.turns)
    await asyncio.sleep(0.03)
    assert wire.turns[turns - 1 :] == ["whole"]


@pytest.mark.parametrize(
    ("duration_s", "turns"), [(0.025, ["flap", "whole", "flap"]), (0.035, ["flap", "whole", "flap", "whole"])]
)
async def test_a_flapping_wire_is_whole_when_its_time_is_up(duration_s: float, turns: list[str]) -> None:
    wire = Recorder()
    await wire.set_fault(Fault("wire", "flap", value=0.01, duration_s=duration_s))
    await wire.until(len(turns) + 1)
    await asyncio.sleep(0.03)
    assert wire.turns == [*turns, "whole"]
    assert wire.fault is None


async def test_a_new_fault_ends_the_flapping_of_the_old() -> None:
    wire = Recorder()
    await wire.set_fault(Fault("wire", "flap", value=0.01))
    await wire.set_fault(Fault("wire", "blackhole"))
    await asyncio.sleep(0.03)
    assert wire.turns == ["flap", "blackhole"]
