"""The marks and tables of subnets, reservations and providers. A mark is also the number of its routing table."""

from typing import Final

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.reservations.engine.grants import MAX_PER_PAIR
from nfvportal.datapath.linux.numbers import (
    CARRIER_MARKS,
    INTERNET_CONNECTIONS,
    RESERVATION_MARKS,
    SITE_TABLES,
)

IS_RESERVED: Final = f"meta mark {RESERVATION_MARKS[0]:#x}-{RESERVATION_MARKS[-1]:#x}"
# The number of an uplink and the port of a tunnel are at least 10,000, which leaves the rest for other uses.
LEAST_PORT: Final = 10_000
PROVIDER_MARKS: Final = f"{INTERNET_CONNECTIONS[LEAST_PORT]:#x}-{INTERNET_CONNECTIONS[-1]:#x}"

# Of Internet connections through the headquarters.
HEADQUARTERS_MARK: Final = INTERNET_CONNECTIONS[1]
# Of connections that began without NAT. It cannot be added later, so the agent deletes their conntrack entries.
UNTRANSLATED_MARK: Final = INTERNET_CONNECTIONS[2]
# Of packets from inside to the public address of a port forward. It selects no routing table.
HAIRPIN_MARK: Final = INTERNET_CONNECTIONS[4]


def id_of(number: int, index: int) -> int:
    """Return the number of a virtual subnet's nexthop and table, by the number of its site pair."""
    return SITE_TABLES[256 * number + index]


def carrier_mark(pair: PairSpec, index: int) -> int:
    """Return the mark of packets that take the route of one of ``pair.carriers``. A headquarters shares the marks."""
    return id_of(pair.number, index) if pair.side == "a" else CARRIER_MARKS[index]


def mark_of(pair: PairSpec, slot: int) -> int:
    """Return a reservation's mark. A headquarters shares marks between pairs, because routing rules are a list."""
    return RESERVATION_MARKS[slot + (MAX_PER_PAIR * pair.number if pair.side == "a" else 0)]


def provider_mark(uplink: UplinkSpec) -> int:
    """Return the mark of connections that use an uplink."""
    return INTERNET_CONNECTIONS[uplink.number]
