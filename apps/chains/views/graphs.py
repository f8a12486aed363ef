"""What ``static/js/chains/graphs.js`` needs to draw a plan."""

import json
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from django.utils.html import format_html
from django.utils.safestring import SafeString

Json = Mapping[str, Any]


def leaves_of(node: Json) -> Iterator[Json]:
    """Yield the network functions of a plan's tree, from left to right."""
    if node["kind"] == "nf":
        yield node
    else:
        for child in node.get("parts") or node["branches"]:
            yield from leaves_of(child)


def graph_html(
    label: str, root: Json, obligations: Collection[Json] = (), **marked: Collection[str]
) -> SafeString:
    """Return the holder of a graph.

    Args:
        marked: the names of NFs that are ``changed`` or ``alarmed``, on the ``path`` of a packet, or ``dropped`` it.
    """
    leaves = list(leaves_of(root))
    marks = {mark: [nf["index"] for nf in leaves if nf["name"] in names] for mark, names in marked.items()}
    notes = {nf["index"]: _note(nf, obligations) for nf in leaves}
    data = json.dumps({"label": label, "root": root, "notes": notes, "marks": marks})
    return format_html(
        '<div data-key="graph" data-graph="{}"><div class="graph" data-kept></div></div>', data
    )


def _note(nf: Json, obligations: Collection[Json]) -> str:
    others = [
        f"parallel with {pair[f'{other}_name']}: {pair['reason']}"
        for pair in obligations
        for own, other in (("first", "second"), ("second", "first"))
        if pair[own] == nf["index"]
    ]
    return f"{nf['name']} on {nf['server']}; {' '.join(others) or 'runs sequentially'}"
