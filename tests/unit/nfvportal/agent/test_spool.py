"""What an agent keeps for the portal, and what it leaves out because the portal has it."""

import time

from hypothesis import given
from hypothesis import strategies as st

from nfvportal.agent import spool as module
from nfvportal.agent.outbox import Outbox
from nfvportal.agent.spool import WINDOW, Spool
from nfvportal.common.parts import patch_of, patched
from nfvportal.portal.fleet.southbound.clocks import DeviceClock


def filled(folder, count, boot_id="first"):
    spool = Spool(boot_id, folder)
    spool.restore()
    for number in range(count):
        spool.add("role", [{"n": [number]}])
        spool.flush()
    return spool


def drained(spool):
    numbers = []
    while frames := spool.take():
        assert len(frames) <= WINDOW
        assert not spool.take()
        for frame in frames:
            numbers += frame["batches"][0]["n"]
            spool.acknowledge(frame["id"])
    return numbers


def test_summaries_outlive_a_power_cut_in_the_middle_of_a_line(tmp_path):
    filled(tmp_path, 20)
    (file,) = tmp_path.iterdir()
    file.write_bytes(file.read_bytes()[:-9] + b"\0\xff")
    filled(tmp_path, 2, "second")
    spool = filled(tmp_path, 0, "third")
    assert (drained(spool), spool.dropped_count) == ([*range(19), 0, 1], 1)
    spool.flush()
    assert not list(tmp_path.iterdir())


def test_the_oldest_go_when_the_spool_is_full_or_a_day_old(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "MAX_BYTES", 1000)
    monkeypatch.setattr(module, "FILE_BYTES", 200)
    spool = filled(tmp_path, 50)
    assert sum(file.stat().st_size for file in tmp_path.iterdir()) < 1300
    assert len(spool) + spool.dropped_count == 50
    monkeypatch.setattr(module, "KEEP_S", 0.001)
    time.sleep(0.002)
    spool.add("role", [{"n": [99]}])
    assert drained(spool) == [99]


def test_a_large_state_has_only_what_the_portal_may_lack():
    outbox = Outbox("boot")

    def send(first):
        outbox.add_event("wan.gateway", "wan.gateway.state", {"pairs": [first, *range(99)]}, 0)
        return outbox.take()[-1]

    send("up")
    whole = send("up")
    assert len(whole["data"]["pairs"]) == 100
    outbox.acknowledge(whole["id"])
    assert send("down")["data"] == {"pairs": ["down"], "is_partial": True}
    assert send("up")["data"]["pairs"] == ["up"], "the unacknowledged state may have been stored"
    outbox.reconnected()
    assert send("up")["data"] == whole["data"]


VALUES = st.recursive(
    st.none() | st.integers(0, 3),
    lambda inner: st.lists(inner) | st.dictionaries(st.sampled_from(["value", "items", "keys"]), inner),
    max_leaves=12,
)


@given(VALUES, VALUES)
def test_a_patch_gives_the_new_value(old, new):
    assert patched(old, patch_of(old, new)) == new


def test_a_busy_portal_corrects_only_a_clock_that_stays_behind():
    right, wrong = DeviceClock(), DeviceClock()
    assert not any(right.showed(100, 100 + delay_s) for delay_s in (4, 9, 2, 6, 3))
    assert [wrong.showed(100, 104) for _ in range(3)] == [False, False, True]
