"""A classifier's answer about its open connections."""

from dataclasses import dataclass
from typing import Annotated, Final

from nfvportal.common.checks import flag_of
from nfvportal.common.inputs.records import items, record, whole
from nfvportal.datapath.linux.trace_records import Packet

MAX_LISTED: Final = 500


@dataclass(frozen=True, slots=True)
class OpenConnection:
    """The connections of one client to one service. ``packet`` is the first of one of them."""

    packet: Annotated[Packet, record(Packet)]
    count: Annotated[int, whole(1, 2**31)]
    is_from_lan: Annotated[bool, flag_of]
    is_to_lan: Annotated[bool, flag_of]


@dataclass(frozen=True, slots=True)
class OpenConnections:
    """The most numerous first."""

    listed: Annotated[tuple[OpenConnection, ...], items(record(OpenConnection), 0, MAX_LISTED)]
    is_partial: Annotated[bool, flag_of]
