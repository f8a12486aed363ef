"""What is said of a site pair: the worst first, and never that all is well while one end hears nothing."""

import pytest

from apps.wan.pairs.engine.pair_verdict import PAIR_STATES, ToldLink, pair_verdict

ENDS = ("b1-gw", "hq-gw")


def link(name: str, state: str = "up", since_s: float = 1.0, **told: tuple[str, str]) -> ToldLink:
    """Return a link; ``b1`` and ``hq`` say what a gateway tells, otherwise both tell its state."""
    said = {"b1-gw": told.get("b1", (state, "")), "hq-gw": told.get("hq", (state, ""))}
    return ToldLink(name, state, since_s, said)


DEAF = {"b1": ("up", ""), "hq": ("unknown", "")}
UNHEARD = {"b1": ("unknown", "tx"), "hq": ("unknown", "rx")}
CASES = {
    "nothing entered": ([], "unknown", "has no links"),
    "all well": ([link("dsl"), link("lte")], "up", "Both links are up."),
    "three": ([link("dsl"), link("lte"), link("fibre")], "up", "All 3 links are up."),
    "one pauses": (
        [link("dsl"), link("lte", "pausing")],
        "up",
        "Both links are up; lte stalls intermittently, so only MPTCP uses it.",
    ),
    "two pause": (
        [link("fibre"), link("lte", "pausing"), link("sat", "pausing")],
        "up",
        "All 3 links are up; lte and sat stall intermittently, so only MPTCP uses them",
    ),
    "all pause": (
        [link("lte", "pausing"), link("sat", "pausing")],
        "up",
        "Both links are up, but each stalls",
    ),
    "one loses packets": (
        [link("dsl", "lossy"), link("lte")],
        "degraded",
        "dsl is losing packets, traffic uses lte.",
    ),
    "one link": ([link("dsl")], "up", "no second link"),
    "one down": ([link("dsl", "down"), link("lte")], "degraded", "dsl is down, traffic uses lte."),
    "two bad": (
        [link("dsl", "down"), link("lte", "hold_down"), link("fibre")],
        "degraded",
        "dsl is down, lte is in hold-down, traffic uses fibre.",
    ),
    "cut off": (
        [link("dsl", "down"), link("lte", "down")],
        "down",
        "All links between b1-gw and hq-gw are down.",
    ),
    "one end deaf": (
        [link("dsl", "unknown", **DEAF), link("lte", "unknown", **DEAF)],
        "unknown",
        "Failover is suspended: hq-gw receives no probes from b1-gw, whose agent may have stopped or lost all uplinks.",
    ),
    "one end deaf, both say so": (
        [link("dsl", "unknown", **UNHEARD), link("lte", "unknown", **UNHEARD)],
        "unknown",
        "Failover is suspended: hq-gw receives no probes from b1-gw; check that UDP port 3784 is open.",
    ),
    "both deaf": (
        [link("dsl", "unknown"), link("lte", "unknown")],
        "unknown",
        "receive no probes from each other",
    ),
    "the last one cut while one is down": (
        [link("dsl", "down"), link("lte", "unknown")],
        "unknown",
        "receive no probes from each other",
    ),
    "nobody spoke": ([ToldLink("dsl", "unknown", None, {})], "unknown", "no report from b1-gw and hq-gw yet"),
    "one spoke": ([ToldLink("dsl", "up", 1.0, {"hq-gw": ("up", "")})], "unknown", "no report from b1-gw yet"),
}


@pytest.mark.parametrize("name", CASES)
def test_words(name: str) -> None:
    links, state, words = CASES[name]
    verdict = pair_verdict(ENDS, 3784, links, ["lte", "fibre", "dsl"])
    assert verdict.state == state
    assert words in verdict.words


def test_since_is_when_it_came_to_this() -> None:
    assert pair_verdict(ENDS, 1, [link("a", "down", 5), link("b", "down", 9)], []).since_s == 9
    assert pair_verdict(ENDS, 1, [link("a", "down", 5), link("b", "down", 9), link("c")], []).since_s == 5


def test_states_are_in_order() -> None:
    assert PAIR_STATES == ("down", "unknown", "degraded", "up")
