"""The steps that follow from a kernel's trace alone. Apps replace those that they can name better."""

from collections.abc import Iterator
from dataclasses import replace

from nfvportal.datapath.linux.netlink import TABLE_MAIN
from nfvportal.datapath.linux.nft_interpreter import OWN_TABLES
from nfvportal.datapath.linux.numbers import BUILT_IN
from nfvportal.datapath.linux.trace_records import Packet, Trace, TraceEvent
from nfvportal.plugins import Step


def arrival_step(packet: Packet, *, is_given: bool) -> Step:
    """Return the first step."""
    how = "" if is_given else " This is inferred; enter an interface to override it."
    return Step("arrival", "interface", packet.interface, f"Arrives on {packet.interface}.{how}")


def kernel_steps(trace: Trace) -> Iterator[Step]:
    """Yield a step for each event that matters to an operator."""
    for position, event in enumerate(trace.events):
        if step := _step_of(event, trace):
            yield replace(step, position=position)


def _step_of(event: TraceEvent, trace: Trace) -> Step | None:
    rule = f"handle {event.handle}" if event.handle else "policy"
    place = f"nftables table {event.table}, chain {event.chain}, {rule}"
    subject, comment = f"{event.table} {event.chain}".strip(), f": {event.reason}" if event.reason else ""
    match event.kind:
        case "drop" if event.hook == "routing":
            return Step("steering", "route", "", f"Dropped{comment}.", "drop")
        case "drop":
            return Step("policy", "rule", subject, f"Dropped{comment} ({place}).", "drop")
        case "accept" if not event.table.startswith(OWN_TABLES) or event.reason:
            return Step("policy", "rule", subject, f"Accepted{comment} ({place}).")
        case "depends":
            where = f" ({place})" if event.table else ""
            message = f"Cannot evaluate {event.value}{where}."
            return Step("policy", "rule", subject or "iptables-legacy", message, "depends")
        case "dnat":
            port = f", port {trace.leaving.destination_port}" if trace.packet.protocol != "icmp" else ""
            message = f"The destination becomes {event.value}{port} ({place})."
            return Step("translation", "nat", event.value, message)
        case "snat":
            return Step("translation", "nat", event.value, f"The source becomes {event.value} ({place}).")
        case "tproxy":
            return Step("steering", "proxy", event.value, f"Handed to a local proxy ({place}).")
        case "route" if trace.interface:
            via = f" via {trace.next_hop}" if trace.next_hop != trace.leaving.destination else ""
            table = "the main table" if trace.route_table == TABLE_MAIN else _table_name(trace.route_table)
            return Step(
                "steering", "route", trace.interface, f"Routed to {trace.interface}{via}, by {table}."
            )
        case "route" if not trace.last("tproxy"):
            return Step("steering", "route", "local", "Addressed to the device itself.")
    return None


def _table_name(number: int) -> str:
    owners = (block.owner for block in BUILT_IN.blocks if block.space == "table" and number in block.numbers)
    return f"table {number}" + "".join(f" ({owner})" for owner in owners)
