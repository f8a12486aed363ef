"""When a branch sends to a peer that it does not hear.

Both ends start together. Each first *primes* its own NAT with a packet that expires on the way: if the peer's packet
came first, the NAT could reserve the port for that, and select another one for ours. The end with the lower number
dials first, because two handshakes that cross both fail. A pause lets the NATs forget a failed attempt.

A router may forward the tunnels' own port, and yet give what leaves by it another. So both ports get a turn.
Each turn starts a new handshake, sooner than WireGuard would.
"""

from enum import Enum, auto
from typing import Final

FIRST_LEAD_S, SECOND_LEAD_S = 0.3, 0.7
FORWARDED_S: Final = (
    1.0,
    4.0,
)  # after twice the lead, so that handshakes that have crossed do not cross again
DIAL_UNTIL_S, PRIME_AGAIN_AT_S, ROUND_S = 12.0, 47.0, 50.0


class Phase(Enum):
    """What to send."""

    PRIME = auto()
    DIAL = auto()
    DIAL_FORWARDED = auto()
    PAUSE = auto()


def phase_at(age_s: float, *, is_first: bool) -> Phase:
    """Return the phase so long after the start."""
    at_s, lead_s = age_s % ROUND_S, FIRST_LEAD_S if is_first else SECOND_LEAD_S
    if at_s >= PRIME_AGAIN_AT_S or at_s < lead_s:
        return Phase.PRIME
    if FORWARDED_S[0] <= at_s - 2 * lead_s < FORWARDED_S[1]:
        return Phase.DIAL_FORWARDED
    return Phase.DIAL if at_s < DIAL_UNTIL_S else Phase.PAUSE
