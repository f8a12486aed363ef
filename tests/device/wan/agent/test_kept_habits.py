"""A link that pauses is known as such after whatever starts anew; a steady one, or a bad file, changes nothing."""

import json
import time
from pathlib import Path

import pytest

from apps.wan.gateway.agent.role import Gateway
from apps.wan.pairs.agent.links.stall_profiles import StallProfiles
from apps.wan.pairs.engine.silence_habit import BUCKET_COUNT, SilenceHabit
from tests.device.in_namespace import in_namespace
from tests.device.wan.agent.pair_specs import at_headquarters, pair, state_of
from tests.unit.wan.agent.specs import Context, changed


def habit_of(pause_count: int, interval_s: float = 0.01, now_s: float = 0.0) -> SilenceHabit:
    """Return the habit of a link after a minute with so many pauses."""
    habit = SilenceHabit(interval_s, 3 * interval_s, now_s - 60)
    for number in range(1, pause_count + 1):
        habit.add(0.05 + 0.5 / number)
    habit.patience(now_s)
    return habit


def test_patience_is_the_same_after_a_reboot_unless_probes_changed(tmp_path: Path) -> None:
    StallProfiles(tmp_path).save({"lte": habit_of(60), "slower": habit_of(60)})
    after = {"lte": SilenceHabit(0.01, 0.03, 5000), "slower": SilenceHabit(0.1, 0.3, 5000)}
    StallProfiles(tmp_path).hand_to(after, {})
    assert after["lte"].patience(5000) == pytest.approx(habit_of(60).patience(0))
    assert after["slower"].patience(5000).down_s == 0.3


def test_a_few_hiccups_are_not_written_and_a_disk_that_takes_nothing_is_no_error(tmp_path: Path) -> None:
    StallProfiles(tmp_path).save({"fiber": habit_of(5)})
    assert not list(tmp_path.iterdir())
    StallProfiles(Path("/dev/full")).save({"lte": habit_of(60)})


@pytest.mark.parametrize(
    "kept", [7, [0.01, 60, [50]], [0.01, -1, [50] * BUCKET_COUNT], [0.01, 60, ["nan"] * BUCKET_COUNT]]
)
def test_a_damaged_file_teaches_nothing(tmp_path: Path, kept: object) -> None:
    (tmp_path / "link-habits.json").write_text(json.dumps({"lte": kept}))
    habit = habit_of(0)
    StallProfiles(tmp_path).hand_to({"lte": habit}, {})
    assert habit == habit_of(0)


@in_namespace
def test_a_gateway_keeps_them_through_new_settings_and_its_own_end(tmp_path: Path) -> None:
    StallProfiles(tmp_path).save(dict.fromkeys(("b1-dsl", "gone"), habit_of(60, now_s=time.monotonic())))

    async def body(_: Gateway, context: Context) -> None:
        context.state_dir = tmp_path
        for gateway in (Gateway(context) for _ in range(2)):
            for port in (4790, 4791):
                await gateway.apply({"pairs": [changed(pair(1), ("probe", "port"), port)]})
                links = state_of(gateway, "b1-hq")["links"]
                assert [link["name"] for link in links if link["down_after_s"] > 1] == ["b1-dsl"]
            await gateway.close()

    at_headquarters(body)
    assert list(json.loads((tmp_path / "link-habits.json").read_text())) == ["b1-dsl"]
