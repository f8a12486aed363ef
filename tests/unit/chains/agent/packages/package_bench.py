"""An NF package in its host process, and frames for it."""

from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from tests.support.slots import SlotBench
from tests.support.waiting import wait_until

PATIENT_S = 1000


class Bench(SlotBench):
    def __init__(self, spec):
        super().__init__(spec)
        self.host.still_s = PATIENT_S

    def run(self, *frames):
        self.submit((0, one) for one in frames)
        done = self.finish()[-len(frames) :]
        for _ in range(3):  # messages that were sent after the wake-up
            self.work()
        return done

    def until(self, condition):
        return wait_until(lambda: self.work() or condition(), "the NF gets there")

    def reasons(self):
        return [one["reason"] for one in self.until(lambda: self.told("nf_failed"))]

    def counters(self):
        return self.nf.status()["own_counters"]


def frame(port=80, tos=0, src_port=1000):
    return build_frame(
        FrameParts(bytes((10, 0, 0, 1)), bytes((10, 0, 0, 2)), 6, b"hi", src_port, port, tos=tos)
    )


GOOD, BAD = frame(), frame(8023)
