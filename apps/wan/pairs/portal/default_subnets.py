"""Which virtual subnets are the default ones, if the input does not say."""

from collections.abc import Sequence
from typing import Any

Fields = dict[str, Any]


def defaults_choose(
    subnets: Sequence[Fields], given: Sequence[Fields], stored: Sequence[Fields] = ()
) -> None:
    """Set ``is_default`` in the ``subnets`` whose entry in ``given`` omits it.

    The first subnet of an IP version becomes the default if that version is new or has lost its default.
    """
    for is_ipv6 in (False, True):
        _default_choose(
            *([one for one in each if (":" in one["prefix"]) == is_ipv6] for each in (subnets, given, stored))
        )


def _default_choose(subnets: Sequence[Fields], given: Sequence[Fields], stored: Sequence[Fields]) -> None:
    """All arguments hold the subnets of one IP version."""
    omitted = [subnet for subnet, fields in zip(subnets, given, strict=True) if "is_default" not in fields]
    if any(fields.get("is_default") for fields in given):
        for subnet in omitted:
            subnet["is_default"] = False
    elif omitted and not any(subnet["is_default"] for subnet in subnets):
        omitted[0]["is_default"] = not stored or any(subnet["is_default"] for subnet in stored)
