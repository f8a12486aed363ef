"""The parameter ``both_directions``, which puts an NF on the return path. It is for the planner; no device gets it."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from apps.chains.engine.profiles import ActionProfile, Flag

BOTH_DIRECTIONS: Final = "both_directions"
_IMPLEMENTATIONS: Final = ("monitor", "nftables", "rate_limiter")


def with_directions(implementation: str, params: Mapping[str, Any], profile: ActionProfile) -> ActionProfile:
    """Return the profile of an NF with these parameters."""
    is_wanted = implementation in _IMPLEMENTATIONS and params.get(BOTH_DIRECTIONS) is True
    return replace(profile, flags=profile.flags | {Flag.BOTH_WAYS}) if is_wanted else profile


def device_params(implementation: str, params: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters that an NF's server gets."""
    hidden = BOTH_DIRECTIONS if implementation in _IMPLEMENTATIONS else None
    return {name: value for name, value in params.items() if name != hidden}
