"""Role ``mptcp.sensor``: samples the packets of an interface in the kernel and sends what they say of subflows.

Spec: ``{"interface": "lan0", "sampling_ratio": 0.01, "mptcp_only": true, "snaplen": 128, "observer": 1}``; ``{}``
stops. The first field is required.
``mptcp_only`` lets the kernel pass over what makes no record. Of several sensors each has its own ``observer``.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, Final

from apps.mptcp.agent.packet_filter import SNAPLEN_MAX
from apps.mptcp.agent.source_process import SourceRole
from nfvportal.agent.role import RoleContext
from nfvportal.common.checks import flag_of, number_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of

# IPv4 with options and TCP with options: what a sample must hold to be worth anything.
SNAPLEN_MIN: Final = 100
SAMPLING_RATIO_MIN: Final = 1e-6
OBSERVER_MAX: Final = 65_535


@dataclass(frozen=True, slots=True)
class SensorSpec:
    """What to sample."""

    interface: str
    sampling_ratio: float = 0.01
    mptcp_only: bool = True
    snaplen: int = 128
    observer: int = 0


def parse_sensor_spec(spec: Mapping[str, Any]) -> SensorSpec | None:
    """Return the checked spec; ``None`` for an empty one.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    if not spec:
        return None
    if unknown := sorted(spec.keys() - {field.name for field in fields(SensorSpec)}):
        raise InvalidInputError(str(unknown[0])[:64], "is not a field of a sensor")
    return SensorSpec(
        interface_of("interface", spec.get("interface")),
        number_of("sampling_ratio", spec.get("sampling_ratio", 0.01), SAMPLING_RATIO_MIN, 1),
        flag_of("mptcp_only", spec.get("mptcp_only", True)),
        whole_of("snaplen", spec.get("snaplen", 128), SNAPLEN_MIN, SNAPLEN_MAX),
        whole_of("observer", spec.get("observer", 0), 0, OBSERVER_MAX),
    )


class Sensor(SourceRole):
    """The role."""

    def __init__(self, context: RoleContext) -> None:
        super().__init__(context, "apps.mptcp.agent.sensor_worker", parse_sensor_spec, {"interface": None})
