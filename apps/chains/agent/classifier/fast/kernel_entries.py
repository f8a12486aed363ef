"""An offloaded flow's entry in the kernel, which BPF programs and the fast path share; and the kernel's clocks.

The clocks are words: for each side, the time before which all frames in its ring were handled; then each lease's end.
Times are monotonic nanoseconds.
"""

from typing import Final

from apps.chains.agent.classifier.matching import SIDES_MAX
from nfvportal.datapath.plane.frame_ring import sum_of
from nfvportal.datapath.plane.headers import L4, PROTO, UDP, VERSION
from nfvportal.datapath.plane.jit.kernels import inlined
from nfvportal.datapath.plane.memory import load64, store32
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word
from nfvportal.datapath.plane.system_calls import memcmp, memcpy


class KernelEntry(Record):
    """One offloaded flow."""

    is_active = word()
    lease = word()  # the number of its clock
    punted_ns = word()  # when a packet last went to user space
    packets = word()
    ip_bytes = word()
    target = word()  # the index of the interface that it leaves by
    action = room(0)
    address_sum = room(4, align=4)  # what the new addresses add to checksums
    port_sum = room(4, align=4)
    sum_at = room(4, align=4)  # the offset of the transport checksum; 0 if nothing is rewritten
    sum_flags = room(4, align=4)
    new_flow = room(36, align=4)  # addresses and ports
    new_mac = room(6, align=4)
    padding = room(0, align=LINE_BYTES)


FIRST_LEASE: Final = SIDES_MAX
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
    store32(
        entry + KernelEntry.address_sum,
        (sum_of(new - addresses, new) - sum_of(old - addresses, old)) % 0xFFFF,
    )
    store32(entry + KernelEntry.port_sum, (sum_of(new, new + 4) - sum_of(old, old + 4)) % 0xFFFF)
    is_changed = memcmp(before, after, 6) or memcmp(old - addresses, new - addresses, addresses + 4)
    sum_at = (34 if addresses == 8 else 54) + (6 if is_udp else 16)
    store32(entry + KernelEntry.sum_at, sum_at if is_changed else 0)
    store32(entry + KernelEntry.sum_flags, _KEEPS_ZERO_SUM if is_udp else 0)
    memcpy(entry + KernelEntry.new_flow, new - addresses, addresses + 4)
    memcpy(entry + KernelEntry.new_mac, after, 6)


@inlined
def has_action(entry: int, after: int, seen: int) -> bool:
    """Whether an entry's action gives these headers."""
    addresses = address_bytes(seen)
    flow = after + load64(seen + L4) - addresses
    return not memcmp(entry + KernelEntry.new_flow, flow, addresses + 4) and not memcmp(
        entry + KernelEntry.new_mac, after, 6
    )
