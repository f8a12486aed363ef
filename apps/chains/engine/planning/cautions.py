"""What an operator should know of a chain before it is applied: what replies miss, and how large packets may be."""

from typing import Final

from apps.chains.engine.chain import Chain
from apps.chains.engine.fields import FIVE_TUPLE
from apps.chains.engine.plane.return_path import functions_back
from apps.chains.engine.plane.shim import HEADER_BYTES
from apps.chains.engine.profiles import StateScope

LINK_MTU: Final = 1500
# What agents give their interface to the fabric at least; the tag with a packet's identity takes its part.
FABRIC_MTU: Final = 1600
FABRIC_ROOM: Final = FABRIC_MTU - HEADER_BYTES
# The authentication header that our functions add.
ADDED_BYTES: Final = 24
_ETHERNET_BYTES: Final = 14


def cautions_of(chain: Chain) -> list[str]:
    """Return what to know, one sentence each; sizes are those of IP packets."""
    shared = [nf.name for nf in chain.nfs if nf.state_scope is StateScope.SHARED and chain.instances > 1]
    words = f"Each instance of {', '.join(shared)} has its own state: rate limits and tables are not shared."
    return [*_direction(chain), *_sizes(chain), *([words] if shared else [])]


def _direction(chain: Chain) -> list[str]:
    """Say what replies miss that would mean something to them."""
    back = functions_back(chain)
    missed = [
        f"{nf.name} does not {'translate it' if nf.profile.writes & FIVE_TUPLE else 'filter it'}"
        for index, nf in enumerate(chain.nfs)
        if index not in back and (nf.profile.writes | nf.profile.dropped_by) & FIVE_TUPLE
    ]
    where = "Return traffic bypasses some NFs" if back else "Return traffic bypasses the chain"
    return [f"{where}: {', '.join(missed)}."] if missed else []


def _sizes(chain: Chain) -> list[str]:
    adding = [nf.name for nf in chain.nfs if nf.profile.adds_header]
    added, found = ADDED_BYTES * len(adding), []
    if chain.packet_bytes - _ETHERNET_BYTES + added > FABRIC_ROOM:
        found.append(
            f"Packets of {chain.packet_bytes:g} bytes need a jumbo fabric to reach separate servers. "
            f"Without one, hosts are asked to send at most {FABRIC_ROOM}."
        )
    if adding:
        found.append(
            f"Packets grow by {added} bytes in {', '.join(adding)}. With a link MTU of {LINK_MTU}, hosts may "
            f"send at most {LINK_MTU - added}: lower their MTU or TCP MSS."
        )
    return found
