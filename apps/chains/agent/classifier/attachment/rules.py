"""The nftables rules of an attachment point, as text.

Fail-open depends on a *lease*: set elements with a timeout, which the agent renews whenever the forwarder reports, and
``lease_keeper`` while there is no agent. The kernel lets them expire on its own, so the bypass needs no process to be
alive. Needs Linux 5.17 for the egress hook.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from apps.chains.agent.classifier.attachment.spec import Attachment
from apps.chains.agent.classifier.attachment.veths import (
    EGRESS,
    INGRESS,
    LABEL_PREFIX,
    LAN_END,
    STACK_END,
    label_of,
)
from nfvportal.agent.guard import unwitnessed_drop, witness_chains
from nfvportal.datapath.linux.nftables import DIVERSION_CHAINS, chain, quoted
from nfvportal.datapath.linux.numbers import (
    ANTI_SPOOFING,
    ATTACHMENT_MARK,
    BLOCK_FROM_LAN,
    BLOCK_TO_LAN,
    CHAIN_EGRESS,
    CHAIN_INGRESS,
    DIVERSION_CHECK,
    DIVERSION_MARKING,
    DIVERSION_MARKS,
    FORWARDER_INGRESS,
)

TABLE: Final = "nfvportal_attachment"
BLOCK_TABLE: Final = "nfvportal_attachment_block"
# On a frame between two of our hooks: it has passed the classifier. It is cleared before other IP rules see it.
MARK: Final = f"{ATTACHMENT_MARK:#x}"
# The first of ``DIVERSION_MARKS`` is for a packet's second attempt. The others name its interface.
_RETRIED: Final = f"{DIVERSION_MARKS[0]:#x}"
_IS_INBOUND: Final = f"meta mark {_RETRIED}-{DIVERSION_MARKS[-1]:#x}"
MISSED_COUNTER: Final = "missed_classifier"
_DROP_MISSED: Final = f'counter name "{MISSED_COUNTER}" drop'
_NOT_FORWARDED: Final = "{ local, broadcast, multicast, anycast }"
_NOT_ATTACHED: Final = "the fail-closed chain is not attached"
_DESTINATION_MAC, _SOURCE_MAC = "@ll,0,48", "@ll,48,48"
_TAGS: Final = "{ 0x8100, 0x88a8 }"


def tables_of(
    attachment: Attachment,
    macs: Mapping[str, str],
    *,
    unfiltered: Collection[str] = (),
    bridged: Collection[str] = (),
) -> dict[str, str]:
    """Return the table of each family that an attachment point needs, without a lease.

    Args:
        macs: of the interfaces in ``attachment.wire``, and of those in ``attachment.others`` that can be attached.
        unfiltered: the LAN interfaces that need one of ``egress_filters``, and lack it.
        bridged: those whose packets pass prerouting before the diversion, as with ``br_netfilter``.
    """
    lease = ["set lease { type ifname; flags timeout; }"] if attachment.fails_open else []
    if attachment.is_routed:
        # A flush removes tables one by one, oldest first. The guard must lose its witness before the diversion ends.
        bodies = {
            "inet": [
                _against_spoofing(attachment.lans),
                *_supervision(attachment, macs, unfiltered, bridged),
            ],
            "netdev": [*lease, *_routed(attachment, macs)],
        }
        unattached = [name for name in attachment.others if name not in macs]
        bodies["inet"] += [witness_chains(), *_blocking(unattached)] if attachment.is_guarded else []
    else:
        bodies = {"netdev": [*lease, *_bypass(attachment, macs)]} if attachment.fails_open else {}
    return {
        family: "\n".join((f"table {family} {TABLE} {{", *body, "}\n")) for family, body in bodies.items()
    }


def guard_of(attachment: Attachment, table: str) -> str:
    """Return the guard table that stops what ``_routed`` would divert, while those rules are missing."""
    drops = unwitnessed_drop(
        _NOT_ATTACHED,
        # The machine's own neighbour discovery has both interfaces.
        *(f'iifname "{lan}" oifname != "{lan}"' for lan in attachment.lans),
        *_to_hosts(attachment.lans),
    )
    return f"table inet {table} {{\n{drops}\n}}\n"


def block_of(attachment: Attachment) -> str:
    """Return the table that stops the same traffic while a standby's chains do not run."""
    return "\n".join((f"table inet {BLOCK_TABLE} {{", *_blocking(attachment.lans), "}\n"))


def _to_hosts(lans: Sequence[str]) -> tuple[str, ...]:
    """The TCP proxy answers hosts under their servers' addresses, so not only forwarded packets count."""
    match = f"oifname {quoted(lans)} fib saddr type != {_NOT_FORWARDED}"
    return f"{match} meta nfproto ipv4", f"{match} ip6 saddr != {{ ::, fe80::/10 }}"


def _blocking(lans: Sequence[str]) -> Iterator[str]:
    if lans:
        drop = f'drop comment "{_NOT_ATTACHED}"'
        leaving = f"iifname {quoted(lans)} fib daddr type != {_NOT_FORWARDED}"
        yield chain("block_from_lan", BLOCK_FROM_LAN, "ip6 daddr fe80::/10 accept", f"{leaving} {drop}")
        yield chain("block_to_lan", BLOCK_TO_LAN, *(f"{match} {drop}" for match in _to_hosts(lans)))


def lease_of(attachment: Attachment, duration_s: float) -> str:
    """Return the commands that keep the bypass off for this long from now; 0 turns it on."""
    flush, duration_ms = f"flush set netdev {TABLE} lease\n", int(duration_s * 1000)
    if duration_ms < 10:  # less than a kernel tick would mean no timeout
        return flush
    elements = ", ".join(f'"{name}" timeout {duration_ms}ms' for name in attachment.wire or attachment.lans)
    return f"{flush}add element netdev {TABLE} lease {{ {elements} }}\n"


def _inbound_marks(attachment: Attachment, macs: Mapping[str, str]) -> dict[str, str]:
    return {lan: f"{DIVERSION_MARKS[at]:#x}" for at, lan in enumerate(attachment.lans, 1) if lan in macs}


def _supervision(
    attachment: Attachment, macs: Mapping[str, str], unfiltered: Collection[str], bridged: Collection[str]
) -> Iterator[str]:
    """Yield what drops and counts the packets that have escaped ``_diversion``, whatever the reason."""
    marks = _inbound_marks(attachment, macs)
    checked = marks.keys() - bridged if attachment.is_guarded else ()
    yield f"counter {MISSED_COUNTER} {{\n}}"
    yield chain(
        f"{DIVERSION_CHAINS}check",
        DIVERSION_CHECK,
        f"meta mark {MARK} meta mark set 0 accept",
        f'iifname "{LAN_END}" {_DROP_MISSED}',
        f"iifname != {quoted(checked)} accept" if checked else "",
        "ip6 daddr fe80::/10 accept",
        f"meta pkttype host fib daddr type != {_NOT_FORWARDED} {_DROP_MISSED}" if checked else "",
    )
    actions = {
        lan: _DROP_MISSED if lan in unfiltered and attachment.is_guarded else f"meta mark set {mark} accept"
        for lan, mark in marks.items()
    }
    marking = (f"{match} {action}" for lan, action in actions.items() for match in _to_hosts([lan]))
    yield chain(f"{DIVERSION_CHAINS}marking", DIVERSION_MARKING, *marking)


def _routed(attachment: Attachment, macs: Mapping[str, str]) -> Iterator[str]:
    others = [name for name in attachment.others if name in macs]
    for lan in (attachment.lan, *others):
        yield from _diversion(attachment, lan)
    exits = {
        name: f'{_SOURCE_MAC} set 0x{macs[name].replace(":", "")} meta mark set {MARK} fwd to "{name}"'
        for name in others
    }
    yield chain(
        "chain_to_lan",
        CHAIN_INGRESS.on(LAN_END),
        # From ``egress_filters``. What they catch twice goes on to be dropped.
        *(
            f'meta mark {mark} meta mark set {_RETRIED} fwd to "{lan}"'
            for lan, mark in _inbound_marks(attachment, macs).items()
        ),
        f"{_IS_INBOUND} accept",
        *(f"{_SOURCE_MAC} {label_of(name):#x} {exits[name]}" for name in others),
        # Replies to a NAT's public address all enter by the first interface.
        *(f'fib daddr oifname "{name}" {exits[name]}' for name in others if attachment.public_addresses),
        f'meta mark set {MARK} fwd to "{attachment.lan}"',
    )
    yield chain("chain_to_stack", CHAIN_EGRESS.on(EGRESS), f"meta mark set {MARK}")
    # The forwarder's sockets have their copy by now; the stack must not get one.
    yield chain("forwarder_ingress", FORWARDER_INGRESS.on(INGRESS), "drop")
    yield chain("forwarder_egress", FORWARDER_INGRESS.on(EGRESS), "drop")


def _diversion(attachment: Attachment, lan: str) -> Iterator[str]:
    """Divert exactly the IP packets that the machine forwards from or to one LAN interface, and perhaps its DNS.

    The machine's addresses are looked up for each packet, so they may change while the agent is down.
    """
    label = "" if lan == attachment.lan else f"{label_of(lan):#x}"
    suffix, public = (f"_{label}", "") if label else ("", ", ".join(attachment.public_addresses))
    # Other VLANs are other interfaces. The kernel treats VLAN 0 as untagged, however many such tags there are.
    other_vlans = f"@ll,96,16 {_TAGS} @ll,116,12 != 0 accept"
    to_chain = (f"{_DESTINATION_MAC} set {label} " if label else "") + f'fwd to "{LAN_END}"'
    from_stack = (f"{_SOURCE_MAC} set {label} " if label else "") + f'fwd to "{STACK_END}"'
    dns = "meta l4proto { tcp, udp }" if lan in attachment.resolver_lans else ""
    yield chain(
        f"from_lan{suffix}",
        CHAIN_INGRESS.on(lan),
        # A frame of a network that has just been detached must not get into this one's zone.
        "" if label else f"meta mark {MARK} @ll,0,24 {LABEL_PREFIX:#x} drop",
        f"meta mark {MARK} meta pkttype set host accept",
        "iifname != @lease accept" if attachment.fails_open else "",
        f'arp operation reply arp daddr ip {{ {public} }} fwd to "{LAN_END}"' if public else "",
        "meta pkttype != host accept",
        other_vlans,
        f"meta protocol {_TAGS} drop",
        "meta protocol != { ip, ip6 } accept",
        "ip6 daddr fe80::/10 accept",
        dns and f"{dns} th dport 53 {to_chain}",
        f"fib daddr type {_NOT_FORWARDED} accept",
        to_chain,
    )
    yield chain(
        f"to_lan{suffix}",
        CHAIN_EGRESS.on(lan),
        f"meta mark {MARK} meta mark set 0 accept",
        f"{_IS_INBOUND} meta mark set 0",
        "oifname != @lease accept" if attachment.fails_open else "",
        other_vlans,
        # Even from the machine itself: its ICMP errors about translated packets must be translated back.
        f'ip daddr {{ {public} }} fwd to "{STACK_END}"' if public else "",
        f'arp daddr ip {{ {public} }} fwd to "{STACK_END}"' if public else "",
        "meta protocol != { ip, ip6 } accept",
        "ip6 saddr { ::, fe80::/10 } accept",
        dns and f"{dns} th sport 53 {from_stack}",
        f"fib saddr type {_NOT_FORWARDED} accept",
        from_stack,
    )


def _against_spoofing(lans: Sequence[str]) -> str:
    """IPv6 forwards packets whose source is the machine's own address, and ``to_lan`` would exempt them."""
    rule = f"oifname {quoted(lans)} fib saddr type {_NOT_FORWARDED} drop"
    return chain("spoofed", ANTI_SPOOFING, rule)


def _bypass(attachment: Attachment, macs: Mapping[str, str]) -> Iterator[str]:
    """Without a lease, connect both interfaces and mute the forwarder, which may still run or wake up later."""
    for side, here, there in (
        ("lan", attachment.lan, attachment.wan),
        ("wan", attachment.wan, attachment.lan),
    ):
        copy = f'meta mark set {MARK} dup to "{there}" meta mark set 0'
        yield chain(f"from_{side}", CHAIN_INGRESS.on(here), f"iifname != @lease meta pkttype != host {copy}")
        yield chain(
            f"to_{side}",
            CHAIN_EGRESS.on(here),
            f"meta mark {MARK} meta mark set 0 accept",
            f"oifname != @lease ether saddr != {macs[here]} drop",
        )
