"""How pages show the state of a link."""

from typing import Final

from nfvportal.plugins import State
from nfvportal.portal.inventory.models import DeviceStatus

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
    "pending": ("unknown", "pending"),
    "up": ("up", "up"),
}


def high_loss_ratio(mean_loss_ratio: float | None) -> float | None:
    """Return a link's recent loss if that makes it lossy, on every page and for its site; else ``None``."""
    return mean_loss_ratio if mean_loss_ratio and mean_loss_ratio >= LOSS_RATIO else None


def is_pending(state: str, *agent_statuses: str) -> bool:
    """Whether a link or a site pair only waits for the enrolment of a gateway, which is no fault."""
    return state == "unknown" and DeviceStatus.UNKNOWN in agent_statuses
