"""How pages show the state of a link."""

from typing import Final

from nfvportal.plugins import State

# From this loss on, the timeline has a finding, and a link is shown as lossy even if the gateways still use it.
LOSS_RATIO: Final = 0.02
# TABLE: link state -> state on the overview, and label. Worst first.
BADGES: Final[dict[str, tuple[State, str]]] = {
    "down": ("down", "down"),
    "lossy": ("degraded", "lossy"),
    "hold_down": ("degraded", "hold-down"),
    "unknown": ("unknown", "unknown"),
    "pausing": ("degraded", "stalling"),
    "drained": ("degraded", "drained"),
    "up": ("up", "up"),
}
