"""One of a gateway's lines to an Internet provider."""

from dataclasses import dataclass
from typing import Annotated, Final

from apps.wan.reservations.engine.grants import Rates
from nfvportal.common.checks import flag_of
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.records import OMIT, address, or_empty, whole

MAX_UPLINKS: Final = 32
UPLINK_NUMBERS: Final = range(10_000, 65_536)


@dataclass(frozen=True, slots=True)
class UplinkSpec:
    """An uplink. ``number`` selects its mark, routing table and queues, and so stays while it has connections.

    Args:
        upload_bps: 0 if it equals ``rate_bps``.
        router: the provider's, if the inventory has one.
    """

    number: Annotated[int, whole(UPLINK_NUMBERS[0], UPLINK_NUMBERS[-1])]
    name: Annotated[str, interface_of]
    rate_bps: Annotated[int, whole(1, 10**13)]
    upload_bps: Annotated[int, whole(0, 10**13), OMIT] = 0
    router: Annotated[str, or_empty(address(4, 6)), OMIT] = ""
    is_metered: Annotated[bool, flag_of, OMIT] = False
    is_drained: Annotated[bool, flag_of, OMIT] = False

    @property
    def rates(self) -> Rates:
        """Its configured bandwidth."""
        return Rates(self.upload_bps or self.rate_bps, self.rate_bps)
