"""The modules of chain graphs and charts that know no page."""

from typing import Any

import pytest
from playwright.sync_api import Page

MODULES = "/static/js/chains/"


@pytest.fixture
def page(module_page: Page) -> Page:
    """A page that these modules are loaded into."""
    return module_page


def run(page: Page, script: str, argument: Any = None) -> Any:
    """Run the body of an async function with the modules by their names and ``arg``."""
    names = ("layout", "words", "histograms")
    imports = "".join(f'const {name} = await import("{MODULES}{name}.js");' for name in names)
    return page.evaluate(f"async (arg) => {{ {imports} {script} }}", argument)


def nf(index: int, server: str, name: str = "") -> dict[str, Any]:
    return {"kind": "nf", "index": index, "name": name or f"nf{index}", "type": "t", "server": server}


def series(*parts: dict[str, Any]) -> dict[str, Any]:
    return {"kind": "series", "parts": list(parts)}


def parallel(server: str, *branches: dict[str, Any], copies: list[str] | None = None) -> dict[str, Any]:
    copies = copies or ["shared"] * len(branches)
    return {"kind": "parallel", "branches": list(branches), "copies": copies, "server": server}


TREES = {
    "one": nf(0, "s1"),
    "sequence": series(nf(0, "s1"), nf(1, "s1"), nf(2, "s2")),
    "block": parallel("s1", nf(0, "s1"), nf(1, "s2"), nf(2, "s1"), copies=["shared", "full", "header"]),
    "nested": series(
        nf(0, "s1"),
        parallel("classifier", series(nf(1, "s1"), parallel("s1", nf(2, "s1"), nf(3, "s1"))), nf(4, "s3")),
        series(nf(5, "s2"), nf(6, "s2"))["parts"][0],
        nf(7, "s1"),
    ),
}


@pytest.mark.parametrize("direction", ["right", "down"])
@pytest.mark.parametrize("name", TREES)
def test_layout_keeps_apart_what_is_apart(page: Page, name: str, direction: str) -> None:
    """No two nodes overlap, nothing leaves the picture, edges go forward, every NF is inside one box of its server."""
    out = run(page, "return layout.layoutOf(arg[0], arg[1])", [TREES[name], direction])
    nodes, groups = out["nodes"], out["groups"]
    for index, one in enumerate(nodes):
        assert 0 <= one["x"] <= out["width"] - one["width"]
        assert 0 <= one["y"] <= out["height"] - one["height"]
        assert not any(overlap(one, other) for other in nodes[index + 1 :])
    assert not any(overlap(one, other) for at, one in enumerate(groups) for other in groups[at + 1 :])
    for node in nodes:
        holding = [group["server"] for group in groups if overlap(node, group)]
        if node["kind"] == "nf":
            assert holding == [node["server"]]
        assert len(holding) <= 1
    by_id = {node["id"]: node for node in nodes}
    axis = "x" if direction == "right" else "y"
    for edge in out["edges"]:
        start, end = by_id[edge["from"]], by_id[edge["to"]]
        assert start[axis] < end[axis]
        assert edge["isWire"] == (start["server"] != end["server"])
    assert {"ingress", "egress"} < {node["kind"] for node in nodes}


def overlap(one: dict[str, Any], other: dict[str, Any]) -> bool:
    return bool(
        one["x"] < other["x"] + other["width"]
        and other["x"] < one["x"] + one["width"]
        and one["y"] < other["y"] + other["height"]
        and other["y"] < one["y"] + one["height"]
    )


def test_formula_reads_like_the_chain(page: Page) -> None:
    tree = series(nf(0, "s", "vpn"), parallel("s", nf(1, "s", "monitor"), nf(2, "s", "fw")), nf(3, "s", "lb"))
    assert run(page, "return layout.formulaOf(arg)", tree) == "vpn → (monitor ∥ fw) → lb"
    tree = parallel("s", nf(0, "s", "monitor"), series(nf(1, "s", "fw"), nf(2, "s", "lb")))
    assert run(page, "return layout.formulaOf(arg)", tree) == "(monitor ∥ (fw → lb))"


@pytest.mark.parametrize(
    ("time_us", "text"), [(0, "0 µs"), (12.34, "12.3 µs"), (1234, "1.23 ms"), (123456, "123 ms"), (None, "–")]
)
def test_durations(page: Page, time_us: float | None, text: str) -> None:
    assert run(page, "return words.duration(arg)", time_us) == text


def test_histograms_show_each_function_and_the_wait_at_each_merge(page: Page) -> None:
    """Rows in the order packets meet them, over the bins that any of them uses; who measured nothing has no row."""
    empty = [0] * 32
    hops = [
        {"operator": 4, "kind": "merge", "nf": "", "latency_bins": [5, 0, 0, 1, *empty[4:]]},
        {"operator": 1, "kind": "mirror", "nf": "", "latency_bins": []},
        {"operator": 2, "kind": "nf", "nf": "web/monitor", "latency_bins": [*empty[:6], 9, 1, *empty[8:]]},
        {"operator": 3, "kind": "nf", "nf": "web/firewall", "latency_bins": empty},
        {"operator": 5, "kind": "nf", "nf": "web/old"},
    ]
    found = run(
        page,
        "const rows = histograms.histogramRows(arg); return [rows, histograms.binRange(rows), "
        "[0, 9, 10, 14, 21].map(histograms.edgeWords)];",
        hops,
    )
    rows, span, edges = found
    assert [(row["name"], row["isWait"], row["packets"]) for row in rows] == [
        ("monitor", False, 10),
        ("merge 4: wait time", True, 6),
    ]
    assert (span, edges) == ([0, 7], ["1 µs", "512 µs", "1.0 ms", "16 ms", "2.1 s"])
