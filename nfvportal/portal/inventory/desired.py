"""A device's desired state in a role is a function of the database; ``AgentRole`` in the app's manifest names it.

``nfvportal/portal/inventory/desired_states.py`` computes, compares, stores and sends desired states.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pkgutil import resolve_name
from typing import Any, cast

from nfvportal.plugins.registry import registry

Spec = dict[str, Any]
# The roles of the enabled apps.
SPECS = registry().roles


@dataclass(frozen=True, slots=True)
class Words:
    """What a spec asks for, e.g. ``Gateway of 2 site pairs``, and what it names: name -> address of its page."""

    text: str
    pages: Mapping[str, str] = field(default_factory=dict)


def spec_function(role: str) -> Callable[[Any], Spec | None]:
    """Return the function that computes a device's spec in a role."""
    return cast("Callable[[Any], Spec | None]", resolve_name(SPECS[role].spec))


def specs_of(role: str, devices: Sequence[Any]) -> list[Spec | None]:
    """Return the specs of many devices in a role that has a ``bulk_spec``."""
    return list(resolve_name(SPECS[role].bulk_spec)(devices))


def spec_summary(role: str, device: Any, spec: Spec | None) -> Words:
    """Return what the device's page shows for a spec."""
    if role not in SPECS:
        return Words("The app of this role is disabled. The device keeps its last configuration")
    if not SPECS[role].summary:
        return Words("Not configured" if spec is None else "Configured")
    summary: Words | str = resolve_name(SPECS[role].summary)(device, spec)
    return Words(summary) if isinstance(summary, str) else summary
