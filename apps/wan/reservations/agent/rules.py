"""The nftables rules that mark reserved traffic and select its queue. A failover changes none of them."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from ipaddress import collapse_addresses, ip_network
from typing import Any, Final

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.marks import HAIRPIN_MARK, IS_RESERVED, mark_of
from apps.wan.shared.agent.nft import place_of, reservation_matches
from apps.wan.shared.agent.queue_layout import reserved_queues
from apps.wan.shared.engine.addresses import of_version
from nfvportal.datapath.linux.icmp import HAS_MAGIC
from nfvportal.datapath.linux.nftables import FAMILIES, chain, quoted
from nfvportal.datapath.linux.numbers import (
    GUARD_RESERVATIONS,
    GUARD_RESERVATIONS_OUTPUT,
    PROXY_MARK,
    RESERVATION_AFTER_NAT,
    RESERVATION_MARKING,
    RESERVATION_OUTPUT,
    RESERVATION_PROBES,
    RESERVATION_QUEUEING,
    ROUTED_RESERVATION_MARK,
)

TABLE: Final = "nfvportal_wan_reservations"
_DROP: Final = 'drop comment "its reservation may not use this link"'
# The proxy of a headquarters continues one branch's connection to another branch, with the first host's address.
_OWN_TRAFFIC: Final = ("meta l4proto != tcp accept", "fib saddr type local accept")


def rules_text(pairs: Collection[PairSpec]) -> str:
    """Return the tables for all site pairs of a gateway; empty without reservations."""
    reserving = [pair for pair in pairs if pair.reservations]
    dual = [pair for pair in reserving if branch_prefixes(pair, 6)]
    lines = []
    for version, own in ((4, reserving), (6, dual)):
        if own:
            lines += [f"table {FAMILIES[version]} {TABLE} {{", *_marking(own, version)]
            lines += [*_queueing(pairs, version), *(_probe_replies(own) if version == 4 else ()), "}"]
    return "\n".join(lines)


def guard_text(pairs: Collection[PairSpec], table: str) -> str:
    """Return the guard's tables: without its mark, traffic that requires encryption takes no other link."""
    lines = []
    for version, family in FAMILIES.items():
        if drops := [
            f"oifname {others} {match} {_DROP}"
            for pair in pairs
            for match, others in _encrypted_only(pair, version)
        ]:
            forward = chain("forward", GUARD_RESERVATIONS, f"{IS_RESERVED} accept", *drops)
            output = chain(
                "output", GUARD_RESERVATIONS_OUTPUT, f"{IS_RESERVED} accept", *_OWN_TRAFFIC, *drops
            )
            lines += [f"table {family} {table} {{", forward, output, *_reassembly(pairs), "}"]
    return "\n".join(lines)


def branch_prefixes(pair: PairSpec, version: int) -> list[str]:
    """Return the networks of a pair's branch, without overlaps."""
    return _collapsed(pair.branch_prefixes, version)


def _marking(pairs: Sequence[PairSpec], version: int) -> Iterator[str]:
    family, jumps, branches = FAMILIES[version], [], {}
    for pair in pairs:
        yield f"chain match_{pair.number} {{"
        for each in pair.reservations:
            for conditions in reservation_matches(each, pair.side, version):
                yield f"{conditions} meta mark set {mark_of(pair, each.slot):#x} accept"
        # Only what is routed over the pair's links anyway: a reservation opens no new path.
        yield f"}}\nchain pair_{pair.number} {{\nfib daddr oifname {_interfaces([pair])} goto match_{pair.number}\n}}"
        own, jump = branch_prefixes(pair, version), f"jump pair_{pair.number}"
        if pair.side == "b":
            branches.update(dict.fromkeys(own, pair.number))
        elif own and (remote := _collapsed(pair.remote_prefixes, version)):
            jumps.append(f"{family} saddr {_set(own)} {family} daddr {_set(remote)} {jump}")
    if branches:
        to_pairs = _set(f"{prefix} : jump pair_{number}" for prefix, number in branches.items())
        jumps.append(f"{family} daddr vmap {to_pairs}")
        if version == 4 and any(pair.side == "b" and pair.internet for pair in pairs):
            yield chain("translated", RESERVATION_AFTER_NAT, f"meta mark 0 ct status snat,dnat {jumps[-1]}")
    yield chain("arrive", RESERVATION_MARKING, f"meta mark {HAIRPIN_MARK:#x} accept", *jumps)
    if branches:
        links = _interfaces(pair for pair in pairs if pair.side == "b")
        matching = _set(f"{prefix} : goto match_{number}" for prefix, number in branches.items())
        yield chain(
            "relayed", RESERVATION_OUTPUT, *_OWN_TRAFFIC, f"oifname {links} {family} daddr vmap {matching}"
        )
    yield from _reassembly(pairs)
    yield from _ending_proxied(pairs, version)


def _ending_proxied(pairs: Iterable[PairSpec], version: int) -> Iterator[str]:
    """The proxy uses every link, so it must get no more data of older connections that now require encryption."""
    if rules := [
        f"{match} fib daddr oifname {_interfaces([pair])} goto end_proxied"
        for pair in pairs
        for match, _ in _encrypted_only(pair, version)
    ]:
        # The host's own reset ends the proxy's half.
        yield chain("end_proxied", "", "tcp flags & rst == 0 reject with tcp reset")
        yield chain("proxied", RESERVATION_AFTER_NAT, f"meta mark != {PROXY_MARK:#x} accept", *rules)


def _encrypted_only(pair: PairSpec, version: int) -> Iterator[tuple[str, str]]:
    """Yield each match that requires encryption, with the interfaces of the links that it may not use."""
    family, own = FAMILIES[version], branch_prefixes(pair, version)
    remote = _collapsed(pair.remote_prefixes, version)
    if not own or (pair.side == "a" and not remote):
        return
    ends = (
        f"{family} saddr {_set(own)} {family} daddr {_set(remote)}"
        if pair.side == "a"
        else f"{family} daddr {_set(own)}"
    )
    for each in pair.reservations:
        others = [link.interface for link in pair.links if link.name not in each.links]
        if each.requires_encryption and others:
            for conditions in reservation_matches(each, pair.side, version):
                yield f"{ends} {conditions}", quoted(others)


def _reassembly(pairs: Iterable[PairSpec]) -> Iterator[str]:
    encrypted = (each for pair in pairs for each in pair.reservations if each.requires_encryption)
    if any(match.has_ports and match.protocol != "tcp" for each in encrypted for match in each.matches):
        # Later fragments have no ports. Any use of conntrack makes the kernel reassemble them first.
        yield "chain reassemble {\nct state new\n}"


def _queueing(pairs: Collection[PairSpec], version: int) -> Iterator[str]:
    queues = [
        f"{place_of(link, version)} . {mark_of(pair, slot):#x} : {queue}"
        for pair, link, slot, queue in reserved_queues(pairs)
        if link.peer_of(version)
    ]
    yield f"map queues {{\ntype ifname . ipv{version}_addr . mark : classid"
    yield f"elements = {_set(queues)}\n}}" if queues else "}"
    yield f"chain leave {{\n{RESERVATION_QUEUEING}"
    select = "meta priority set oifname . rt nexthop . meta mark map @queues"
    # The mark is replaced, since VXLAN routes its outer packet by the mark of the inner one.
    yield f"{IS_RESERVED} {select} meta mark set {ROUTED_RESERVATION_MARK:#x} accept"
    # Other links stay closed even while a route or rule is missing.
    yield f"{IS_RESERVED} oifname {_interfaces(pairs)} {_DROP}\n}}"


def _probe_replies(pairs: Sequence[PairSpec]) -> Iterator[str]:
    marks = {
        each.slot: mark_of(pair, each.slot)
        for pair in pairs
        if pair.side == "b"
        for each in pair.reservations
    }
    if marks:
        by_slot = _set(f"{slot} : {mark:#x}" for slot, mark in marks.items())
        yield f"chain probe_replies {{\n{RESERVATION_PROBES}"
        yield f"icmp type echo-reply {HAS_MAGIC} meta mark set icmp id map {by_slot}\n}}"


def _collapsed(prefixes: Iterable[str], version: int) -> list[str]:
    networks: list[Any] = [ip_network(prefix) for prefix in of_version(version, prefixes)]
    return [str(network) for network in collapse_addresses(networks)]


def _interfaces(pairs: Iterable[PairSpec]) -> str:
    return quoted(link.interface for pair in pairs for link in pair.links)


def _set(elements: Iterable[str]) -> str:
    return f"{{ {', '.join(elements)} }}"
