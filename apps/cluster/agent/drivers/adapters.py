"""The kinds of clusters that can be watched, each with what asks its members; nothing else knows one from another."""

import math
import socket
import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Any, Final

from apps.cluster.agent.drivers import atomix, etcd, onos, opendaylight, ovsdb, raft_status
from apps.cluster.agent.drivers.connection import (
    ANSWER_WITHIN_S,
    Call,
    Talk,
    member_ask,
    not_one,
    tls_context,
)
from apps.cluster.agent.drivers.values import Access, Answer, RefusedError, Told
from apps.cluster.engine.values import Variant

NOTHING_KNOWN: Final = Variant()


@dataclass(frozen=True, slots=True)
class Adapter:
    """How to speak with one kind of cluster.

    Args:
        product: its name for people.
        schemes: what an endpoint starts with, without TLS and with it.
        port: where members listen for clients unless told otherwise.
        ask: asks one member over a connection that is open; only reads. What it returns is JSON.
        answer: checks what ``ask`` returned at this URL; what it raises means that no such member spoke.
        move: has the leader that is asked hand over to the member with this ID; ``None``: that cannot be asked for.
        write: tries whether clients of the member that is asked can write, without changing anything; returns as
            ``refuses`` why not.
        variant: protections that all its members have; what members tell themselves is in their answers.
        tells_leader: whether anybody says who leads.
        names_hosts: whether members' certificates are made for their addresses; else being signed by the CA is enough.
        is_raft: whether the members vote; otherwise they are clients of a separate Raft cluster.
        has_cluster_id: whether a cluster keeps one ID for life, so that another ID means other data.
        replaced_advice: what to do about the member ``{id}`` when another one responds at its address.
        relay_warning: what clients suffer when a relay reconnects a member.
        peer_port: the default TCP port between members; it is probed if the member list names none.
        notices_within_s: for how long members may report a peer as connected after a cut. Infinite for gossip.
        cut_effect: what a cut between any two members does; empty if only paths to the leader matter.
        transfer_warning: when a leadership transfer does not help.
        moves_at_successor: whether ``move`` is sent to the new leader instead.
        moves_within_s: how long a leadership transfer may go on after ``move`` has returned.
    """

    product: str
    schemes: tuple[str, str]
    port: int
    ask: Callable[[socket.socket, str, Access], Mapping[str, Any]]
    answer: Callable[[str, Mapping[str, Any]], Answer]
    move: Callable[[Call, str, Access, str], Told] | None = None
    write: Callable[[socket.socket, str, Access], Mapping[str, Any]] | None = None
    variant: Variant = NOTHING_KNOWN
    tells_leader: bool = True
    names_hosts: bool = True
    is_raft: bool = True
    has_cluster_id: bool = False
    replaced_advice: str = "correct its advertised client URL"
    relay_warning: str = ""
    peer_port: int | None = None
    notices_within_s: float = 2.0
    cut_effect: str = ""
    transfer_warning: str = ""
    moves_at_successor: bool = False
    moves_within_s: float = 0.0


WEB: Final = ("http", "https")
ADAPTERS: Final[Mapping[str, Adapter]] = {
    "etcd": Adapter(
        "etcd",
        WEB,
        2379,
        etcd.ask,
        etcd.answer,
        etcd.move,
        etcd.write,
        Variant(check_quorum=True),
        has_cluster_id=True,
        peer_port=2380,
    ),
    "ovsdb": Adapter(
        "OVSDB",
        ("tcp", "ssl"),
        6641,
        ovsdb.ask,
        ovsdb.answer,
        variant=Variant(sticky=True, check_quorum=True),
        names_hosts=False,
        has_cluster_id=True,
        replaced_advice=ovsdb.KICK,
        relay_warning=ovsdb.RELAY_WARNING,
        peer_port=6643,
    ),
    "onos": Adapter(
        "ONOS",
        WEB,
        8181,
        onos.ask,
        onos.answer,
        tells_leader=False,
        is_raft=False,
        peer_port=9876,
        notices_within_s=math.inf,
    ),
    "atomix": Adapter(
        "Atomix",
        WEB,
        5678,
        atomix.ask,
        atomix.answer,
        tells_leader=False,
        peer_port=5679,
        notices_within_s=math.inf,
        cut_effect=atomix.CUT_EFFECT,
    ),
    "opendaylight": Adapter(
        "OpenDaylight",
        WEB,
        8181,
        opendaylight.ask,
        opendaylight.answer,
        opendaylight.move,
        peer_port=2550,
        notices_within_s=20.0,
        cut_effect=opendaylight.CUT_EFFECT,
        transfer_warning=opendaylight.TRANSFER_WARNING,
        moves_at_successor=True,
        moves_within_s=opendaylight.MOVES_WITHIN_S,
    ),
    "raft": Adapter(
        "Raft",
        WEB,
        4750,
        raft_status.ask,
        raft_status.answer,
        variant=Variant(sticky=True, check_quorum=True),
    ),
}


@cache
def _system_tls() -> ssl.SSLContext:
    """Return the context of clusters without certificates; loading the system's CAs costs more than a reading."""
    return tls_context(Access())


def tls_of(kind: str, access: Access) -> ssl.SSLContext:
    """Return how to speak TLS with a cluster.

    Raises:
        ValueError: certificates or key cannot be used; says which.
    """
    if not access.ca_certificate and not access.client_certificate:
        return _system_tls()
    context = tls_context(access)
    # Without a CA of one's own, any web site's certificate would do.
    context.check_hostname = ADAPTERS[kind].names_hosts or not access.ca_certificate
    return context


def endpoint_ask(kind: str, url: str, access: Access, context: ssl.SSLContext) -> Told:
    """Return what the member at a URL says, or why it says nothing."""
    return _talk(kind, url, context, lambda connected: ADAPTERS[kind].ask(connected, url, access))


def leader_move(kind: str, url: str, access: Access, context: ssl.SSLContext, member_id: str) -> str:
    """Have the leader at a URL hand over to another member; return why it did not, empty: it did."""
    move = ADAPTERS[kind].move
    if move is None:
        return f"{ADAPTERS[kind].product} does not support leadership transfer"
    told = move(partial(_talk, kind, url, context), url, access, member_id)
    return told if isinstance(told, str) else ""


def write_try(kind: str, url: str, access: Access, context: ssl.SSLContext, told: Told) -> str:
    """Try whether clients of the member at a URL can write; return why not, empty: they can, or it is not tried.

    Args:
        told: what it has just said: who follows no leader need not be tried.
    """
    answer = answer_of(kind, url, told)
    return "" if isinstance(answer, str) or not answer.leader_id else write_test(kind, url, access, context)


def write_test(kind: str, url: str, access: Access, context: ssl.SSLContext) -> str:
    """Make a test write, where the software allows one, and return why it failed; empty: it did not."""
    write = ADAPTERS[kind].write
    if write is None:
        return ""
    told = _talk(kind, url, context, lambda connected: write(connected, url, access))
    return f"a test write failed ({told})" if isinstance(told, str) else str(told["refuses"])


def _talk(
    kind: str, url: str, context: ssl.SSLContext, talk: Talk, within_s: float = ANSWER_WITHIN_S
) -> Told:
    return member_ask(url, context, talk, within_s, product=ADAPTERS[kind].product, port=ADAPTERS[kind].port)


def answer_of(kind: str, url: str, told: Told) -> Answer | str:
    """Return what a member said, checked, or why it told nothing."""
    if isinstance(told, str):
        return told
    try:
        return ADAPTERS[kind].answer(url, told)
    except RefusedError as error:
        return str(error)
    except (ValueError, KeyError, TypeError, AttributeError, IndexError):
        return not_one(ADAPTERS[kind].product)


def news_of(kind: str, url: str, told: Told) -> object:
    """Return what of an answer people wait for; its log grows all the time."""
    answer = answer_of(kind, url, told)
    return (
        answer if isinstance(answer, str) else replace(answer, log_index=None, log_term=None, last_index=None)
    )
