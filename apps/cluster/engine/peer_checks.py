"""What an agent found when it checked a peer's name, TCP port and packet size."""

from dataclasses import dataclass
from enum import StrEnum


class PortState(StrEnum):
    """The result of connecting to a peer port. ``pending``: the path has just changed, and a probe is under way."""

    OPEN = "open"
    PENDING = "pending"
    TIMEOUT = "timed out"
    REFUSED = "refused"
    UNREACHABLE = "unreachable"


@dataclass(frozen=True, slots=True)
class PeerCheck:
    """The checks from one member to another; ``None``: not checked.

    Args:
        size_bytes: the largest IP packet that TCP sends on this path.
        size_passes: whether such a packet arrives; false only if small ones do.
        dns_error: why the peer's name does not resolve. The other checks then use its last address.
        is_flowing: whether established peer connections work; checked only while new ones fail.
    """

    port: int | None = None
    tcp: PortState | None = None
    size_bytes: int | None = None
    size_passes: bool | None = None
    dns_error: str = ""
    is_flowing: bool | None = None

    @property
    def is_open(self) -> bool:
        """Whether the peer port accepts connections."""
        return self.tcp is PortState.OPEN

    @property
    def is_blocked(self) -> bool:
        """Whether connections to the peer port fail."""
        return self.tcp not in (None, PortState.OPEN, PortState.PENDING)


def check_from(sent: object) -> PeerCheck:
    """Return the check that an agent sent as JSON; one that is missing or malformed counts as not checked."""
    match sent:
        case {
            "port": int() | None as port,
            "tcp": tcp,
            "size_bytes": int() | None as size_bytes,
            "size_passes": bool() | None as size_passes,
            "dns_error": str() as dns_error,
            **newer,
        } if tcp in (None, *PortState) and isinstance(is_flowing := newer.get("is_flowing"), bool | None):
            state = PortState(tcp) if tcp else None
            return PeerCheck(port, state, size_bytes, size_passes, dns_error[:200], is_flowing)
    return PeerCheck()
