"""The way back: replies meet the same instances as what they answer, in reverse order (RFC 7665, symmetric paths).

Only functions that need both directions are on it: who translates addresses, who remembers connections. The others see
what the chain was drawn for, and replies pass by them. The way back is a path of its own, with a number, packet numbers
and epochs of its own, so each direction keeps its order; it is a plain sequence, since what may run side by side in one
direction need not in the other.
"""

from collections.abc import Iterable, Mapping
from ipaddress import ip_address, ip_network
from typing import Any, Final, NamedTuple

from apps.chains.engine.appliances import BARRIER, ROUTER
from apps.chains.engine.chain import Chain
from apps.chains.engine.fields import Field
from apps.chains.engine.hybrid import Node, leaves
from apps.chains.engine.nfs.load_balancer import LoadBalancer
from apps.chains.engine.nfs.nat import Nat
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.operators import Hop, Operator, OperatorKind, OperatorTable
from apps.chains.engine.plane.shim import PATH_MAX
from apps.chains.engine.profiles import ActionProfile, Flag

# Numbers of chains are below it.
_RETURN: Final = PATH_MAX + 1 >> 1
# Beyond that a chain takes every reply that its protocol and ports allow.
MATCHES_MAX: Final = 24
WORD_OF: Final = {
    Field.IP_SRC: "src", Field.IP_DST: "dst", Field.SRC_PORT: "src_port", Field.DST_PORT: "dst_port",
}  # fmt: skip
Match = Mapping[str, Any]


class Running(NamedTuple):
    """A network function as far as it changes what replies look like. ``implementation``: what runs it."""

    implementation: str
    params: Mapping[str, Any]
    profile: ActionProfile


def return_number(path: int) -> int:
    """Return the number of a chain's way back on the wire.

    >>> return_number(7), direction_of(return_number(7)), direction_of(7)
    (8388615, (7, True), (7, False))
    """
    return path | _RETURN


def direction_of(number: int) -> tuple[int, bool]:
    """Return the chain's own number, and whether this is its way back."""
    return number & ~_RETURN, number >= _RETURN


def opposite_of(number: int) -> int:
    """Return the number of the same chain's other direction."""
    return number ^ _RETURN


def functions_back(chain: Chain) -> list[int]:
    """Return which network functions replies meet, in their order; none where the chain is one way."""
    if chain.is_one_way:
        return []
    return [index for index, nf in reversed([*enumerate(chain.nfs)]) if Flag.BOTH_WAYS in nf.profile.flags]


def return_table(chain: Chain, *roots: Node) -> OperatorTable | None:
    """Return what devices do with replies; ``None`` where they pass by the chain.

    Args:
        roots: the plan's routes: their instances are used.
    """
    indexes = functions_back(chain)
    rows: list[Operator] = []
    for route, root in enumerate(roots):
        servers = {leaf.index: leaf.server for leaf in leaves(root)}
        for index in indexes:
            after = (Hop(len(rows) + 2),)
            rows.append(Operator(len(rows) + 1, OperatorKind.NF, servers[index], after, index, route=route))
        rows.append(Operator(len(rows) + 1, OperatorKind.EGRESS, CLASSIFIER, route=route))
    return OperatorTable(1, tuple(rows)) if indexes else None


def replies_to(match: Match, nfs: Iterable[Running]) -> list[dict[str, Any]]:
    """Return which packets from the other side answer those of a chain, or want to where these come from.

    Args:
        match: what the chain takes, as in its definition.
        nfs: all functions of the chain, in its order.

    >>> replies_to({"src": "10.0.0.0/8", "dst_port": [80]}, [])
    [{'dst': '10.0.0.0/8', 'src_port': [80]}]
    """
    leaving: list[Match] = [match]
    for nf in nfs:
        leaving = [after for before in leaving for after in _changed(before, nf)]
        if len(leaving) > MATCHES_MAX:
            leaving = [{name: value for name, value in match.items() if name not in ("src", "dst")}]
    back = {"src": "dst", "dst": "src", "src_port": "dst_port", "dst_port": "src_port"}
    return [{back.get(name, name): value for name, value in one.items()} for one in leaving]


def _changed(match: Match, nf: Running) -> list[Match]:
    """Return what packets that match look like behind a function: as they came, too, where it may leave them so."""
    if nf.implementation == "nat":
        nat = Nat(nf.params)
        if not _meets(match, "src", str(nf.params["inside"])):
            return [match]
        outside = {**match, "src": str(ip_address(nat.public))}
        found = [match, {**outside, "src_port": [f"{nat.port_low}-{nat.port_high}"]}]
        if match.get("proto", "icmp") == "icmp" and not match.keys() & {"src_port", "dst_port"}:
            # Pings have no ports; errors have those of what they are about.
            found.append({**outside, "proto": "icmp"})
        return found
    if nf.implementation == "load_balancer":
        balancer = LoadBalancer(nf.params)
        if not _meets(match, "dst", str(ip_address(balancer.vip))):
            return [match]
        return [match, *({**match, "dst": str(ip_address(backend))} for backend in balancer.backends)]
    if nf.implementation == ROUTER:  # it may translate to any address, and has its own
        return [{}]
    if (
        nf.profile == BARRIER
    ):  # a bridge or a transparent proxy keeps the addresses and ports that a match names
        return [match]
    written = {word for field, word in WORD_OF.items() if field in nf.profile.writes}
    return [{name: value for name, value in match.items() if name not in written}]


def _meets(match: Match, side: str, prefix: str) -> bool:
    """Whether some packet that matches has an address of a prefix."""
    return side not in match or ip_network(match[side]).overlaps(ip_network(prefix, strict=False))
