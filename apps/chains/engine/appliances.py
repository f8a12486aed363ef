"""Appliances: NFs that run outside the agent, and that a chain server reaches through their ports."""

from dataclasses import replace
from typing import Any, Final

from apps.chains.engine.fields import WRITABLE, Field
from apps.chains.engine.profiles import ActionProfile, Flag, StateScope

# The implementations of their NF types, by kind.
BRIDGE, ROUTER, TAP = "appliance-bridge", "appliance-router", "appliance-tap"
APPLIANCES: Final = {"bridge": BRIDGE, "router": ROUTER, "tap": TAP}
IMPLEMENTATIONS: Final = frozenset(APPLIANCES.values())
# The attachment of an NF whose output is not matched with its input. It splits the chain, see ``plane/segments``.
TWO_SIDED: Final = "two_sided"
PROBES: Final = ("frame", "ping", "udp", "tcp", "carrier")
SPREADS: Final = "spreads_connections"
PARAMETERS: Final[dict[str, Any]] = {
    "type": "object",
    "properties": {
        "on_failure": {
            "type": "string",
            "title": "If all instances fail",
            "description": "closed: block the chain's traffic. bypass: let it pass without the appliance.",
            "enum": ["closed", "bypass"],
            "default": "closed",
        },
        SPREADS: {
            "type": "boolean",
            "title": "Use all instances",
            "description": "Spread connections over the healthy instances. For bridges without a declared profile.",
            "default": False,
        },
    },
}
_BARRIER_FLAGS: Final = frozenset({Flag.TERMINATES, Flag.GENERATES, Flag.BOTH_WAYS})
_UNMATCHABLE: Final = frozenset(
    {Flag.TERMINATES, Flag.GENERATES, Flag.BUFFERS, Flag.DELAYS, Flag.NOT_FIFO, Flag.L2_REWRITE, Flag.TTL_DEC}
)
BARRIER: Final = ActionProfile(
    reads=frozenset(Field), writes=WRITABLE, drops=True, flags=_BARRIER_FLAGS, state=StateScope.SHARED
)
_PASSIVE: Final = ActionProfile(
    reads=frozenset(Field), flags=frozenset({Flag.BOTH_WAYS}), state=StateScope.SHARED
)


def default_profile(implementation: str) -> ActionProfile:
    """Return the profile of an appliance that has no declared one."""
    return _PASSIVE if implementation == TAP else BARRIER


def as_planned(implementation: str, declared: ActionProfile) -> tuple[ActionProfile, str]:
    """Return the profile and the attachment with which an appliance is planned.

    A bridge is ``inline`` if each packet that it puts out can be matched with one that went in.
    """
    if implementation == TAP:
        return _PASSIVE, "passive"
    if implementation == ROUTER or declared.flags & _UNMATCHABLE or declared.changes_structure:
        return BARRIER, TWO_SIDED
    # The appliance gets whole packets, whatever it reads of them.
    return replace(
        declared, reads=declared.reads | {Field.PAYLOAD}, flags=declared.flags | {Flag.BOTH_WAYS}
    ), "inline"
