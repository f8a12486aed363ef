"""The replicated map against a dictionary, with commands that arrive again."""

from hypothesis import given
from hypothesis import strategies as st

from apps.cluster.engine import replicated_map
from apps.cluster.engine.replicated_map import ReplicatedMap, Value, Write, Written

writes = st.tuples(
    st.integers(0, 1), st.sampled_from("ab"), st.sampled_from(["x", "y", None]), st.integers(-1, 6)
)


@given(st.lists(st.tuples(writes, st.integers(1, 3)), max_size=20), st.integers(0, 20))
def test_each_write_takes_place_once(
    wishes: list[tuple[tuple[int, str, str | None, int], int]], cut: int
) -> None:
    map, twin, numbers = ReplicatedMap(), dict[str, Value](), [0, 0]
    sessions = [map.open(1), map.open(2)]
    index = 2
    for place, ((who, key, text, version), times) in enumerate(wishes):
        if place == cut:
            map = ReplicatedMap(map.snapshot())
        numbers[who] += 1
        write = Write(sessions[who], numbers[who], key, text, None if version < 0 else version)
        old = twin.get(key, Value())
        is_done = version in (-1, old.version)
        if is_done:
            twin[key] = Value() if text is None else Value(text, index + 1)
        for _ in range(times):
            index += 1
            assert map.apply(index, write) == Written(is_done, twin.get(key, Value()))
    assert map.values == {key: value for key, value in twin.items() if value.version}


def test_a_forgotten_session_writes_nothing(monkeypatch) -> None:  # type: ignore[no-untyped-def]
    monkeypatch.setattr(replicated_map, "SESSIONS_MAX", 2)
    map = ReplicatedMap()
    first, second = map.open(1), map.open(2)
    map.apply(3, Write(first, 1, "a", "x"))
    map.open(4)
    assert map.apply(5, Write(second, 1, "a", "y")) is None
    assert map.apply(6, Write(first, 2, "b", "z")) == Written(True, Value("z", 6))
    assert map.values["a"].text == "x"
