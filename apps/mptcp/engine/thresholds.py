"""Every threshold of the association, with the probability or the reason behind it. See docs/mptcp/association.md.

N is the number of connections in play. A 64-bit number of a stranger meets ours within d bytes with the probability
2 d / 2^64, a 32-bit one with 2 d / 2^32: so at 32 bit a threshold has to be five thousand times as tight for N = 5000.
"""

from dataclasses import dataclass
from typing import Final

# --- Is it the same use of a 4-tuple? (subflows/port_reuse.py) ---
QUIET_US: Final = 2_000_000  # a pause after which a use may be over; a SYN is sent again after 1 s and 3 s
JUMP_BYTES_32: Final = 1 << 27  # other numbers are as near by chance in 1 of 16 cases
IDLE_BYTES_32: Final = 1 << 24  # after the idle time: in 1 of 128
OUTLIER_BYTES: Final = 1 << 38  # at 64 bit: in 1 of 2^25; an hour at 600 Gbit/s
OUTLIERS_BELIEVED: Final = 4  # as many such numbers in a row are no damage

# --- Tokens, keys and DATA_FIN numbers (evidence/handshakes.py) ---
TOKENS_MAX: Final = 400_000  # beyond, one is shared with a stranger by chance in more than 1 of 10^4 cases
DATA_FINS_MAX_32: Final = 4_000  # beyond, in more than 1 of 10^6
HOLDERS_TRIED: Final = 64  # subflows that showed a token and are looked at: bounds the work for a packet
NAMES_EACH_MAX: Final = 64  # numbers that one subflow may hold: it can show as many as it likes
SIBLINGS_MAX: Final = 1024  # subflows of a connection: joins without end must not make packets dearer
# Random numbers do not crowd (N^2 / 2^64), and no connection has so many subflows at a time: Linux has 8 at most.
CROWD_MIN: Final = 32

# --- Numbers of 64 bits (evidence/numbers_64.py) ---
STRANGERS_EXPECTED_64: Final = 1e-4  # pairs of strangers that may meet in one direction, for all N together
AFTER_KEY_BYTES: Final = 8_000_000  # a first number behind the one that a key gives: by chance 4e-13
VETO_BYTES_64: Final = 64_000_000  # siblings are not further apart, but for a long stall; most strangers are

# --- Numbers of 32 bits (evidence/numbers_32.py, movement.py) ---
# The tolerance: how far a sibling may be ahead, in seconds of its rate (``LAG_US``, and the second between two sweeps)
# and in bytes (a burst). Where single samples show no rate: in bytes alone. Raising it offers more pairs, of which
# ``LAG_US`` and ``AssociatorConfig.false_partners`` choose. Too high it loses true partners: whoever meets more than
# ``CROWD_MIN`` others stands in a crowd, whose pairs are dropped, and only ``TRIED_MAX_32`` are tried.
AHEAD_S_32, AHEAD_BYTES_32 = 4.0, 65_536.0
AHEAD_UNPACED_BYTES_32: Final = 3_000_000.0
TRIED_MAX_32: Final = 512  # as many begin within a usual interval by chance where N is 300 000
BLOCKING_CHANCE_32: Final = 1e-6  # strangers expected, below which both directions are as good as at 64 bit
VETO_BYTES_32: Final = 500_000  # beside the bytes of a lag: a stranger is as near in 1 of 4000 cases
LAG_SLACK: Final = 0.5  # of a lag's bytes: paths that trail a little more than they should
OPEN_BYTES: Final = 16_384.0  # a request or its answer more, where no sample says that there was none
STANDING_BYTES_32: Final = 4096.0  # a direction that moved by more does not stand still: 2e-6 each
STANDING_TOLERANCE_BYTES_32: Final = 1.0  # the number that DATA_FIN takes
ONE_DIRECTION_SHARE_32: Final = 0.1  # of ``false_partners``: one direction must be ten times as sure as both

# --- Taking back, and doubt (evidence/search.py, answers/coverage.py) ---
STRIKES_CUT: Final = 2  # sweeps in a row that speak against a link
SURPLUS_RATIO: Final = 1.5  # bytes carried over bytes there were; honest ones reach 1.3, two taken for one 2
SURPLUS_DEVIATIONS: Final = 3.0  # of the estimate: 1 of 700 by chance
SURPLUS_SAMPLES_MIN: Final = 4  # per subflow: below, the correction is more than the figure

# --- Time (connections/, answers/) ---
FORGET_S_MAX: Final = 1e12  # never
IDLE_S: Final = 15.0  # without a packet for that long a subflow counts as idle
JOINS_WITHIN_S: Final = 10.0  # joins that are a flood come within this time
# By how much one subflow may trail another: queues, and stalls until lost packets came again.
LAG_US: Final = 3_000_000
# The same of what one end acknowledges: at any time it says one number on all subflows, so only their delays differ.
LAG_ONE_DIRECTION_US: Final = 150_000


@dataclass(frozen=True, slots=True)
class AssociatorConfig:
    """Settings of an association domain."""

    max_subflows: int = 1_000_000  # known at a time; new ones beyond are counted and passed over
    forget_s: float = 180.0  # without a packet for that long a subflow is forgotten
    near_bytes: int = 8_000_000  # tolerance in one 64-bit space alone, however many are in play
    far_bytes: int = 1_000_000_000  # tolerance at 64 bit where both spaces meet, or few are in play
    join_flood_count: int = 256  # joins by one pair of hosts, or with one token, that are a flood
    false_partners: float = 1e-3  # at 32 bit, strangers expected to pass a test beside the true partner
