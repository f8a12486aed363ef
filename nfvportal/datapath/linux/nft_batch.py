"""Turns nftables tables into the netlink messages that create them, so that loading them needs no ``nft``.

The kernel accepts the objects that it dumps, apart from their handles. Source: linux/netfilter/nf_tables.h.
"""

import itertools
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from nfvportal.datapath.linux.netfilter import (
    ELEMENT_KEY,
    ELEMENTS,
    LIST_ITEM,
    NESTED,
    NEW_ELEMENT,
    SET_NAME,
    TABLE_NAME,
    netfilter_socket,
    pack_batch,
)
from nfvportal.datapath.linux.netlink import NLM_CREATE, iter_attributes, pack_attribute, pack_message
from nfvportal.datapath.linux.nft_state import (
    CHAIN_HOOK,
    CHAIN_NAME,
    CHAIN_POLICY,
    GET_CHAIN,
    GET_RULE,
    GET_SET,
    RULE_CHAIN,
    RULE_EXPRESSIONS,
    SET_FLAGS,
    TABLE_FLAGS,
    dump_elements,
    dump_objects,
)

NEW_TABLE, DELETE_TABLE, NEW_CHAIN, NEW_RULE, NEW_SET = 0xA00, 0xA02, 0xA03, 0xA06, 0xA09
NLM_APPEND: Final = 0x800
TABLE_OWNER: Final = 0x2
CHAIN_TYPE, RULE_COMMENT, ELEMENT_FLAGS = 7, 7, 3
SET_KEY_TYPE, SET_KEY_LENGTH, SET_ID, SET_DESCRIPTION, SET_USER_DATA = 4, 5, 10, 9, 13
# inet, ip and ip6. A netdev table could not be loaded before its interfaces exist.
FAMILIES: Final = (1, 2, 10)
# An attribute holds less than 64 KiB.
ELEMENTS_PER_MESSAGE: Final = 500
_CHAIN: Final = (CHAIN_NAME, CHAIN_HOOK | NESTED, CHAIN_POLICY, CHAIN_TYPE)
_SET: Final = (SET_NAME, SET_FLAGS, SET_KEY_TYPE, SET_KEY_LENGTH, SET_DESCRIPTION | NESTED, SET_USER_DATA)
_RULE: Final = (RULE_CHAIN, RULE_EXPRESSIONS | NESTED, RULE_COMMENT)


def copy_batch(source: str, name: str, *, is_owned: bool) -> bytes:
    """Return the transaction that replaces the tables ``name`` with copies of the tables ``source``, if there are any.

    Owned copies belong to the socket that sends it: they end with that socket, and ``flush ruleset`` skips them.
    Chains, rules and constant sets are copied; maps and stateful objects are not. The kernel rejects its own dump of
    a statement that sets a TCP option.
    """
    return pack_batch(
        pack_message(
            kind, flags, bytes([family, 0, 0, 0]) + pack_attribute(TABLE_NAME, name.encode() + b"\0") + body
        )
        for family in FAMILIES
        for kind, flags, body in _messages(source, family, TABLE_OWNER * is_owned)
    )


def _messages(source: str, family: int, table_flags: int) -> Iterator[tuple[int, int, bytes]]:
    """Yield type, flags and attributes, without the table's name."""
    # Deleting a table that does not exist would fail the transaction.
    yield from ((NEW_TABLE, NLM_CREATE, b""), (DELETE_TABLE, 0, b""))
    with netfilter_socket() as opened:
        if not (chains := dump_objects(opened, GET_CHAIN, family, source)):
            return
        yield NEW_TABLE, NLM_CREATE, pack_attribute(TABLE_FLAGS, table_flags.to_bytes(4))
        for _, found in chains:
            yield NEW_CHAIN, NLM_CREATE, _packed(found, _CHAIN)
        for _, found in dump_objects(opened, GET_SET, family, source):
            # The kernel requires an ID, but the other messages refer to the name.
            yield NEW_SET, NLM_CREATE, _packed(found, _SET) + pack_attribute(SET_ID, bytes(4))
            name = found[SET_NAME].rstrip(b"\0").decode()
            elements = iter(sorted(dump_elements(opened, family, source, name), key=_position))
            while some := list(itertools.islice(elements, ELEMENTS_PER_MESSAGE)):
                items = b"".join(pack_attribute(LIST_ITEM | NESTED, each) for each in some)
                yield (
                    NEW_ELEMENT,
                    NLM_CREATE,
                    _packed(found, [SET_NAME]) + pack_attribute(ELEMENTS | NESTED, items),
                )
        for _, found in dump_objects(opened, GET_RULE, family, source):
            yield NEW_RULE, NLM_CREATE | NLM_APPEND, _packed(found, _RULE)


def _packed(found: Mapping[int, bytes], kinds: Iterable[int]) -> bytes:
    return b"".join(pack_attribute(kind, found[kind & ~NESTED]) for kind in kinds if kind & ~NESTED in found)


def _position(element: bytes) -> tuple[bytes, bool]:
    """Ascending, and the end of an interval before the start of the next: any other order looks like an overlap."""
    found = dict(iter_attributes(element))
    return found[ELEMENT_KEY], ELEMENT_FLAGS not in found
