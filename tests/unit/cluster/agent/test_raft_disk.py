"""What a member finds again: everything that was durable, whatever became of the rest."""

from pathlib import Path

import pytest

from apps.cluster.agent.raft.disk import DamagedLogError, RaftDisk
from apps.cluster.engine.raft.protocol import Entry, LogSnapshot, Persist
from apps.cluster.engine.raft.state import PersistentState

MEMBERS = ("a", "b", "c")
FIRST = [Persist(1, "a"), Persist(1, "a", (Entry(1, 1), Entry(2, 1, b"x")))]
SECOND = [Persist(2, None, (Entry(2, 2, b"y" * 50), Entry(3, 2, None, ("a", "b"))))]


def reopened(folder: Path) -> PersistentState:
    disk = RaftDisk(folder, ())
    disk.close()
    return disk.state


def test_changes_are_found_again_with_a_higher_start(tmp_path: Path) -> None:
    disk = RaftDisk(tmp_path, MEMBERS)
    disk.save(FIRST)
    disk.save(SECOND)
    disk.close()
    again = RaftDisk(tmp_path, ())
    assert again.state == disk.state
    assert again.start > disk.start
    again.save([Persist(2, None, (), LogSnapshot(2, 2, MEMBERS, b"state"))])
    again.close()
    assert (state := reopened(tmp_path)) == again.state
    assert (state.snapshot.state, [entry.index for entry in state.entries]) == (b"state", [3])


def test_a_write_torn_anywhere_is_cut_off(tmp_path: Path) -> None:
    disk = RaftDisk(tmp_path, MEMBERS)
    disk.save(FIRST)
    path = tmp_path / "raft.log"
    durable = path.read_bytes()
    before = reopened_from(tmp_path / "before", durable)
    disk.save(SECOND)
    disk.close()
    whole = path.read_bytes()
    for size in range(len(durable), len(whole), 7):
        # A file may have got its new size before its content.
        for torn in (whole[:size], whole[:size] + bytes(len(whole) - size)):
            assert reopened_from(tmp_path / f"{size}-{len(torn)}", torn) == before


def test_damage_before_the_end_is_no_torn_write(tmp_path: Path) -> None:
    disk = RaftDisk(tmp_path, MEMBERS)
    first = (tmp_path / "raft.log").stat().st_size
    disk.save(FIRST)
    disk.save(SECOND)
    disk.close()
    data = bytearray((tmp_path / "raft.log").read_bytes())
    for place in (0, first - 1, first, first + 5, first + 20):
        damaged = data[:]
        damaged[place] ^= 1
        with pytest.raises(DamagedLogError, match="damaged at byte"):
            reopened_from(tmp_path / str(place), damaged)


def test_a_directory_serves_one_process(tmp_path: Path) -> None:
    disk = RaftDisk(tmp_path, MEMBERS)
    with pytest.raises(BlockingIOError):
        RaftDisk(tmp_path, MEMBERS)
    disk.close()


def reopened_from(folder: Path, data: bytes | bytearray) -> PersistentState:
    folder.mkdir()
    (folder / "raft.log").write_bytes(data)
    return reopened(folder)
