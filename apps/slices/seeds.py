"""The demo's slice."""

from apps.slices.services.admission import slice_named
from apps.slices.services.lifecycle import slice_save
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import StateConflictError

# The objectives leave room for a machine that is busy with the rest of the demo.
VOICE = {
    "name": "voice",
    "title": "Calls from the branch",
    "template": "low-latency",
    "source": "branch",
    "destination": "hq",
    "matches": [{"protocol": "udp", "destination_ports": 5003}],
    "latency_ms": 100,
    "latency_percentile": 95,
    "loss_ratio": 0.05,
}


def demo_setup() -> bool:
    """Request the slice; return whether it exists. That takes until the links are measured."""
    try:
        return bool(slice_named(VOICE["name"]) or slice_save(None, VOICE, None))
    except (StateConflictError, InvalidInputError):
        return False
