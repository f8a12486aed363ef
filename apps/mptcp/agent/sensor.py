"""Role ``mptcp.sensor``: samples the packets of an interface in the kernel and sends what they say of subflows.

Spec: ``{"interface": "lan0", "sampling_ratio": 0.01, "mptcp_only": true, "snaplen": 128, "observer": 1}``; ``{}``
stops. The first field is required.
``mptcp_only`` lets the kernel pass over what makes no record. Of several sensors each has its own ``observer``.
"""

from collections.abc import Callable, Mapping
from dataclasses import fields
from typing import Any, Final

from apps.mptcp.agent.packet_filter import SNAPLEN_MAX
from apps.mptcp.agent.pcap_stream import LINK_RAW, pcap_head
from apps.mptcp.agent.sensor_worker import SensorSpec, SensorWorker, open_ring
from apps.mptcp.agent.source_process import SourceRole, serve_source
from apps.mptcp.engine.packets.capture import CaptureDecoder
from nfvportal.agent.role import RoleContext
from nfvportal.inputs.config_text import interface_of
from nfvportal.lib.checks import flag_of, number_of, whole_of
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.confinement import Confinement

# IPv4 with options and TCP with options: what a sample must hold to be worth anything.
SNAPLEN_MIN: Final = 100
SAMPLING_RATIO_MIN: Final = 1e-6
OBSERVER_MAX: Final = 65_535
# It opens its ring again when the interface returns.
CONFINEMENT: Final = Confinement("mptcp.sensor", 1024, ("net_raw",), ("packet", "inet"))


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
        super().__init__(context, parse_sensor_spec, {"interface": None})


def _open(given: Mapping[str, Any]) -> Callable[[RoleContext], SensorWorker]:
    spec = parse_sensor_spec(given)
    assert spec is not None
    # The first packet a process decodes loads the decoder: not with a ring open.
    CaptureDecoder().feed(pcap_head(LINK_RAW, spec.snaplen) + bytes(16))
    try:
        ring = open_ring(spec)
    except OSError as error:
        raise InvalidInputError("interface", f"{spec.interface} cannot be sampled: {error}") from error
    return lambda context: SensorWorker(context, spec, ring)


if __name__ == "__main__":
    serve_source(_open, CONFINEMENT)
