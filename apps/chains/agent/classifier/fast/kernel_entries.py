"""An offloaded flow's entry in the kernel, which BPF programs and the fast path share; and the kernel's clocks.

    entry    the words below, then the action: what addresses and ports add to checksums, the transport checksum's
             offset and flags, new addresses and ports, and the next hop's MAC address
    clocks   for each side, the time before which all frames in its ring were handled; then the end of each lease

Times are monotonic nanoseconds.
"""

from typing import Final

from nfvportal.plane.frame_ring import sum_of
from nfvportal.plane.headers import L4, PROTO, UDP, VERSION
from nfvportal.plane.jit.kernels import inlined
from nfvportal.plane.memory import load64, store32
from nfvportal.plane.system_calls import memcmp, memcpy

# Whether the kernel may forward; the number of its lease; the last packet that went to user space; what was forwarded.
IS_ACTIVE, LEASE, PUNTED_NS, PACKETS, BYTES, ACTION = range(0, 48, 8)
ADDRESS_SUM, PORT_SUM, SUM_AT, SUM_FLAGS, NEW_FLOW = range(ACTION, ACTION + 20, 4)
NEW_MAC: Final = NEW_FLOW + 36
ENTRY_BYTES: Final = 128
FIRST_LEASE: Final = 2
_KEEPS_ZERO_SUM: Final = 0x20  # BPF_F_MARK_MANGLED_0


@inlined
def address_bytes(seen: int) -> int:
    """Return the length of both addresses of a packet."""
    return 8 if load64(seen + VERSION) == 4 else 32


@inlined
def write_action(entry: int, before: int, after: int, seen: int) -> None:
    """Write the action that changes a flow's packets as these headers were changed. The kernel sees no VLAN tag."""
    addresses, is_udp = address_bytes(seen), load64(seen + PROTO) == UDP
    old, new = before + load64(seen + L4), after + load64(seen + L4)
    store32(entry + ADDRESS_SUM, (sum_of(new - addresses, new) - sum_of(old - addresses, old)) % 0xFFFF)
    store32(entry + PORT_SUM, (sum_of(new, new + 4) - sum_of(old, old + 4)) % 0xFFFF)
    store32(entry + SUM_AT, (34 if addresses == 8 else 54) + (6 if is_udp else 16))
    store32(entry + SUM_FLAGS, _KEEPS_ZERO_SUM if is_udp else 0)
    memcpy(entry + NEW_FLOW, new - addresses, addresses + 4)
    memcpy(entry + NEW_MAC, after, 6)


@inlined
def has_action(entry: int, after: int, seen: int) -> bool:
    """Whether an entry's action gives these headers."""
    addresses = address_bytes(seen)
    flow = after + load64(seen + L4) - addresses
    return not memcmp(entry + NEW_FLOW, flow, addresses + 4) and not memcmp(entry + NEW_MAC, after, 6)
