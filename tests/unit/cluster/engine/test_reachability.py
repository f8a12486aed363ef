"""What many words about paths mean together; the watch itself is tried over a real network in ``agent/``."""

from itertools import product

from apps.cluster.engine.reachability import INTERVAL_S, PathWatch, PathWord, paths_of
from apps.cluster.engine.values import PathState
from nfvportal.common.probe_exchange import Start

UP, DOWN = PathWord(PathState.UP, True), PathWord(PathState.DOWN)
DEAF = PathWord(PathState.UP, False)


def test_one_way_cut_is_known_from_either_end_alone() -> None:
    cut = {("a", "b"): PathState.DOWN, ("b", "a"): PathState.UP}
    assert paths_of({"b": {"a": DOWN}, "a": {"b": DEAF}}) == cut
    assert paths_of({"a": {"b": DEAF}}) == cut


def test_ends_that_notice_a_cut_one_after_the_other_never_tell_of_one_way() -> None:
    """A cut and its end, in simulated time, with ends that probe and look at moments of their own."""
    start = Start(1, 0, 5)
    for late in range(1, 10):
        watches = {
            "a": PathWatch(bytes(32), "a", "b", start, 0.0),
            "b": PathWatch(bytes(32), "b", "a", start, 0.0),
        }
        seen = []
        for tick in range(700):  # of 20 ms
            now_s = tick * INTERVAL_S / 10
            for own, peer, beat in (("a", "b", 0), ("b", "a", late)):
                if tick % 10 == beat:
                    probe = watches[own].send(now_s)
                    if not 200 <= tick < 400:
                        watches[peer].receive(now_s + 0.001, probe)
            words = {own: watch.word(now_s + 0.002) for own, watch in watches.items()}
            if words["a"] and words["b"]:
                paths = paths_of({"a": {"b": words["a"]}, "b": {"a": words["b"]}})
                seen.append((paths["a", "b"], paths["b", "a"]))
        assert list(dict.fromkeys(seen)) == [(PathState.UP,) * 2, (PathState.DOWN,) * 2], late
        assert seen[-1] == (PathState.UP,) * 2


def test_silence_of_one_whom_nobody_hears_is_no_cut() -> None:
    assert paths_of({"a": {"b": DOWN, "c": UP}, "c": {"a": UP, "b": DOWN}}) == {
        ("a", "c"): PathState.UP,
        ("c", "a"): PathState.UP,
    }


def test_no_path_is_ever_told_wrong_whoever_speaks() -> None:
    """All networks of three members, all sets of agents that run and of those that the portal hears."""
    names = ("a", "b", "c")
    pairs = [(one, other) for one in names for other in names if one != other]
    flags = (False, True)
    for works in product(flags, repeat=6):
        is_up = dict(zip(pairs, works, strict=True))
        for runs, told in product(product(flags, repeat=3), repeat=2):
            running = {name for name, run in zip(names, runs, strict=True) if run}
            words = {
                own: {
                    peer: PathWord(PathState.UP, is_up[own, peer])
                    if peer in running and is_up[peer, own]
                    else DOWN
                    for peer in names
                    if peer != own
                }
                for own, is_heard in zip(names, told, strict=True)
                if is_heard and own in running
            }
            paths = paths_of(words)
            assert all((state is PathState.UP) == is_up[pair] for pair, state in paths.items())
            if words.keys() == set(names):
                assert paths.keys() == {*pairs}


def test_two_lost_of_fifteen_are_a_lossy_path_and_one_is_none() -> None:
    """Both ends of a path in simulated time; a pause of the peer's process loses nothing."""
    start = Start(1, 0, 5)
    own, peer = (PathWatch(bytes(32), *names, start, 0.0) for names in (("a", "b"), ("b", "a")))
    states = []
    for beat in range(70):
        now_s = beat * INTERVAL_S
        peer.receive(now_s, own.send(now_s))
        if beat not in (10, 30, 32) and not 50 <= beat < 54:  # one lost alone, then two; then the peer pauses
            own.receive(now_s + 0.01, peer.send(now_s))
        elif beat < 50:
            peer.send(now_s)
        word = own.word(now_s + 0.02)
        states.append(word.heard.value if word else "")
    assert "lossy" not in states[:32]
    assert {*states[33:45]} == {"lossy"}
    assert {*states[47:]} == {"up"}
