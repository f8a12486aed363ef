"""The difference between two JSON values, so that a large desired state is not sent again for a small change.

| patch | result |
|---|---|
| ``{"value": V}`` | ``V`` |
| ``{"keys": {K: patch}, "removed": [K]}`` | the old object with these changes |
| ``{"items": [[start, stop] or {"value": V}]}`` | a list made of slices of the old one, and of new items |
"""

from typing import Any

Patch = dict[str, Any]


def patch_of(old: Any, new: Any) -> Patch:
    """Return the patch from ``old`` to ``new``. Complexity: linear.

    >>> patch_of(["a", "b", "c"], ["b", "c", "d"])
    {'items': [[1, 3], {'value': 'd'}]}
    """
    # Values are compared as text, because 1, 1.0 and True are equal in Python.
    if isinstance(old, dict) and isinstance(new, dict):
        changed = [
            key for key in new if key not in old or old[key] != new[key] or repr(old[key]) != repr(new[key])
        ]
        return {
            "keys": {key: patch_of(old.get(key), new[key]) for key in changed},
            "removed": sorted(old.keys() - new.keys()),
        }
    if not (isinstance(old, list) and isinstance(new, list)):
        return {"value": new}
    positions = {repr(item): at for at, item in enumerate(old)}
    items: list[Any] = []
    for item in new:
        if (at := positions.get(repr(item))) is None:
            items.append({"value": item})
        elif items and isinstance(items[-1], list) and items[-1][1] == at:
            items[-1][1] += 1
        else:
            items.append([at, at + 1])
    return {"items": items}


def patched(old: Any, patch: Patch) -> Any:
    """Return the new value, which shares its unchanged parts with ``old``."""
    if "value" in patch:
        return patch["value"]
    if "items" in patch:
        runs = (old[slice(*each)] if isinstance(each, list) else [each["value"]] for each in patch["items"])
        return [item for run in runs for item in run]
    kept = {key: value for key, value in old.items() if key not in patch["removed"]}
    return kept | {key: patched(old.get(key), each) for key, each in patch["keys"].items()}
