"""Address IDs of connections: what ADD_ADDR announced and REMOVE_ADDR takes back.

An announcement is of a whole connection, and names the subflow that carried it: so it is known whose it is after
connections were joined or cut. An ID that changes its address without REMOVE_ADDR, or an address with two
IDs, is an alarm: somebody else may be speaking.

Source: RFC 8684 section 3.4.
"""

from typing import Any, NamedTuple

import numpy as np

from apps.mptcp.engine.answers.values import AlarmKind, Change, ChangeKind
from apps.mptcp.engine.connections.domain import Announced, Domain
from apps.mptcp.engine.packets.records import Has, address_text
from apps.mptcp.engine.subflows import layout
from apps.mptcp.engine.thresholds import SIBLINGS_MAX
from nfvportal.datapath.plane.jit.kernels import compiled


class AddressPacket(NamedTuple):
    """An ADD_ADDR or REMOVE_ADDR that the side of a row sent; the other fields as in ``PacketRecords``."""

    row: int
    side: int
    has: int
    at_us: int
    address_id: int
    added_hi: int
    added_lo: int
    added_port: int


def take_address(domain: Domain, packet: AddressPacket) -> None:
    """Take what a packet tells of addresses."""
    row, side, address_id = packet.row, packet.side, packet.address_id
    parity, of_connection = (
        domain.groups.parity,
        domain.announced.setdefault(domain.groups.label.item(row), []),
    )
    faced, words = side ^ parity.item(row), ""

    def is_mine(one: Announced) -> bool:
        return one.side ^ parity.item(one.row) == faced

    before = next((one for one in of_connection if one.address_id == address_id and is_mine(one)), None)
    if packet.has & Has.REMOVE_ADDR:
        _withdraw(domain, packet, before.end if before else (0, 0, 0))
        if before:
            of_connection.remove(before)
        return
    end = packet.added_hi, packet.added_lo, packet.added_port
    if before is None:
        other = next((one for one in of_connection if one.end == end and is_mine(one)), None)
        of_connection.append(Announced(row, side, address_id, end))
        if other is not None:
            words = f"announces one address, {_text(end)}, under IDs {other.address_id} and {address_id}"
    elif before.end != end:
        words = f"gives address ID {address_id} a second address, {_text(end)}, in addition to {_text(before.end)}"
    if words:
        domain.alarm(AlarmKind.DUPLICATE_ADD_ADDR, row, f"ADD_ADDR {words}")


def _withdraw(domain: Domain, packet: AddressPacket, end: tuple[int, int, int]) -> None:
    """Close the subflows of an address ID that is taken back, and those at the address that it was announced for."""
    open_rows, halves = np.empty(SIBLINGS_MAX, np.int32), (np.uint64(end[0]), np.uint64(end[1]))
    row, side, _, at_us, address_id, *_ = packet
    count = find_open(domain.siblings, row, side, at_us, address_id, halves, open_rows)
    for member in open_rows[:count].tolist():
        domain.table.flags[member] |= layout.CLOSED
        label, subflow = domain.groups.label.item(member), domain.table.ids.item(member)
        domain.changes.append(Change(ChangeKind.SUBFLOW_LEFT, at_us / 1e6, label, subflow=subflow))


@compiled
def find_open(
    siblings: Any, first: int, side: int, at_us: int, address_id: int, halves: Any, found: Any
) -> int:
    """Write the siblings open at a time that joined by an address ID, or are at an address; returns how many.

    Args:
        side: of row ``first``, whose address it is.
    """
    rows, following, parity = siblings.rows, siblings.following, siblings.parity
    count, row = 0, first
    while True:
        one, end = rows[row], side ^ int(parity[first]) ^ int(parity[row])
        is_at = ((one.b_hi, one.b_lo) if end == 1 else (one.a_hi, one.a_lo)) == halves
        is_open = one.flags & layout.CLOSED == 0 and one.first_us <= at_us
        if is_open and (one.address_id[end] == address_id or is_at):
            found[count] = row
            count += 1
        row = following[row]
        if row == first:
            return count


def _text(end: tuple[int, int, int]) -> str:
    """Return an address as people write it, with its port where one was given."""
    *halves, port = end
    text = address_text(*halves)
    if not port:
        return text
    return f"[{text}]:{port}" if ":" in text else f"{text}:{port}"
