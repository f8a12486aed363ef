"""Rollback decisions over simulated hours, with the shipped timers."""

from types import SimpleNamespace

import pytest

from nfvportal.agent import change_guard
from nfvportal.agent.change_guard import ChangeGuard
from nfvportal.agent.desired import Desired
from nfvportal.agent.role_host import Applied


class Device:
    """A device that reaches the portal unless its spec is bad. ``history`` lists the revisions in effect."""

    def __init__(self, file):
        self.file, self.now_s, self.history, self.reports = file, 0, [], []
        self.wanted = Desired(1, {"bad": False})

    def start(self):
        self.guard = ChangeGuard(self.file, {"role"}, self._apply, self.reports.append)
        self.guard.restore({"role": self.wanted})
        self.guard.want("role", self.wanted, self.wanted)

    def _apply(self, role, desired):
        self.spec = desired.spec
        if self.history[-1:] != [desired.revision]:
            self.history.append(desired.revision)
        self.guard.applied(Applied(role, desired.revision, ok=True, error=None))

    def change(self, *, bad):
        previous = self.wanted
        self.wanted = Desired(previous.revision + 1, {"bad": bad, "after": previous.revision})
        self.guard.want("role", self.wanted, previous)

    async def _can_connect(self):
        return not self.spec["bad"]

    async def run(self, seconds, portal="up"):
        for _ in range(seconds):
            self.now_s += 1
            if portal == "up" and not self.spec["bad"]:
                self.guard.connected()
                self.guard.want("role", self.wanted, self.wanted)
                await self.guard.confirm(self._can_connect)
            else:
                self.guard.disconnected(self.now_s if portal == "restarting" else -1000)


@pytest.fixture
def device(tmp_path, monkeypatch):
    made = Device(tmp_path / "rollback.json")
    monkeypatch.setattr(change_guard, "time", SimpleNamespace(monotonic=lambda: made.now_s))
    made.start()
    return made


async def test_a_bad_change_is_not_applied_in_a_loop(device):
    for _ in range(5):
        device.change(bad=True)
        await device.run(1000)
        device.start()
    assert device.history == [1, 2, 1, 2, 1, 3, 1]
    assert device.reports[-1].revision == 6
    assert "held until you retry" in device.reports[-1].error
    device.change(bad=False)
    device.guard.retry()
    await device.run(100)
    assert device.reports[-1] == Applied("role", 7, ok=True, error=None)


async def test_a_correction_needs_no_retry_and_is_the_next_fallback(device):
    for bad in (True, False, True):
        device.change(bad=bad)
        await device.run(100)
    assert device.history == [1, 2, 1, 2, 1, 3, 4, 3, 4, 3]


@pytest.mark.parametrize("seconds", [20, 45, 100, 675, 7200])
@pytest.mark.parametrize("bad", [False, True])
async def test_an_outage_neither_loses_a_good_change_nor_hides_a_bad_one(device, seconds, bad):
    device.change(bad=bad)
    await device.run(seconds, "unreachable")
    await device.run(3600)
    assert device.history[-1] == (1 if bad else 2)
    assert any(not report.ok for report in device.reports) == bad


async def test_nothing_is_reverted_during_a_portal_restart_or_after_confirmation(device):
    device.change(bad=False)
    await device.run(300, "restarting")
    await device.run(15)
    await device.run(3600, "unreachable")
    assert device.history == [1, 2]


@pytest.mark.parametrize("text", ["{", "[]", '{"role": 1}', '{"role": {}}'])
def test_a_damaged_file_keeps_the_newest_state(device, text):
    device.change(bad=False)
    device.file.write_text(text)
    device.start()
    assert device.history == [1, 2]
