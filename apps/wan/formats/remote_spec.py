"""Remote access in the spec of a gateway, and the DNS name that follows its working line."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated, Final

from nfvportal.common.inputs.records import OMIT, address, choice, items, pattern, record, table, whole, word

# The network on this interface holds the devices. The other names are the agent's, and begin with ``HIDDEN_PREFIX``.
REMOTE_INTERFACE: Final = "nfvremote"
HIDDEN_PREFIX: Final = f"{REMOTE_INTERFACE}-"
MAX_DEVICES: Final = 4000
MTU_BYTES: Final = 1420
DYNDNS2, NSUPDATE = "dyndns2", "nsupdate"
KEY: Final = re.compile("[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")
parse_key = pattern(KEY, "a key of WireGuard")
# What a configuration file of ddclient takes as one quoted value.
parse_word = pattern(
    re.compile(r"[!$-&(-\[\]-~]{0,200}"), "at most 200 ASCII characters, without spaces, quotes, # and \\"
)
# For a server without a dot, ddclient would send the password to its default provider.
parse_server = pattern(
    re.compile(r"(?=.{1,200}\Z)([a-z0-9][a-z0-9-]*\.)+[a-z0-9][a-z0-9-]*(:[0-9]{1,5})?"),
    "a whole host name or an IPv4 address, without https:// and a path",
)


@dataclass(frozen=True, slots=True)
class RemotePeer:
    """A person's device. ``identity`` is its public key, and ``expires_at_s`` is on the gateway's clock."""

    identity: Annotated[str, parse_key]
    address: Annotated[str, address(4)]
    expires_at_s: Annotated[int, whole(0, 2**40)]


@dataclass(frozen=True, slots=True)
class Listener:
    """One key of the gateway with its port, and the devices whose files name it. ``slot`` selects the interface."""

    slot: Annotated[int, whole(0, 1)]
    port: Annotated[int, whole(1, 65_535)]
    private_key: Annotated[str, parse_key] = field(repr=False)
    peers: Annotated[tuple[RemotePeer, ...], items(record(RemotePeer), 0, MAX_DEVICES)] = ()


@dataclass(frozen=True, slots=True)
class DynamicName:
    """A DNS name for the address of the working line.

    Args:
        login: the user at a provider, or the name of the TSIG key.
        address_url: returns the caller's address.
        addresses: uplink -> its public address, where an operator has set one.
    """

    name: Annotated[str, word(253)]
    protocol: Annotated[str, choice(DYNDNS2, NSUPDATE)]
    server: Annotated[str, parse_server]
    login: Annotated[str, parse_word]
    password: Annotated[str, parse_word] = field(repr=False)
    address_url: Annotated[str, parse_word] = ""
    addresses: Annotated[Mapping[str, str] | None, table(word(15), address(4)), OMIT] = None
