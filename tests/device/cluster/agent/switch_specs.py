"""Desired states of a switch."""

import json
from typing import Any


def change(spec: Any, path: str, value: object) -> Any:
    """Return a spec with another value at a path."""
    spec = json.loads(json.dumps(spec))
    *way, last = path.split(".")
    place = spec
    for step in way:
        place = place[int(step) if step.isdigit() else step]
    place[last] = value
    return spec


GOOD = {
    "clusters": [
        {
            "number": 1, "source": "", "members": {"a": "10.0.0.1"}, "table": {"": {"a": ["x"]}, "x": {}},
            "ports": {"x": {"interface": "eth1", "next_hop": "10.1.0.2"}},
        }
    ]
}  # fmt: skip
