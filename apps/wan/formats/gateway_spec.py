"""The spec of the role ``wan.gateway``: any number of site pairs, and the settings of the gateway as a whole.

An invalid pair does not affect the others. The first portals sent one pair at the top level, without ``pairs``, number
and name; an updated agent may still find that form on its disk.
"""

import contextlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Annotated, Any, Final

from apps.wan.diagnostics.engine.diagnosis import parse_host
from apps.wan.formats.direct_spec import NO_DIRECT, DirectSpec
from apps.wan.formats.firewall_spec import DEFAULT_FIREWALL, FirewallSpec
from apps.wan.formats.ipsec_spec import MAX_PEERS, IpsecPeer
from apps.wan.formats.lan_spec import NO_LAN, LanSpec
from apps.wan.formats.pair_spec import (
    MAX_CLASSES,
    MAX_LEARNED,
    MAX_LISTED,
    MAX_PAIR_NUMBER,
    InternetPolicy,
    PairSpec,
    QueuedClass,
)
from apps.wan.formats.remote_spec import DynamicName, Listener
from apps.wan.formats.settings import (
    STANDBY_AGENT_TIMEOUT_S,
    STANDBY_HOLD_DOWN_S,
    STANDBY_PREEMPT_S,
    STANDBY_TIMES_S,
)
from apps.wan.formats.uplink_spec import MAX_UPLINKS, UplinkSpec
from apps.wan.internet.engine.policy import parse_targets
from apps.wan.internet.settings import InternetOptions
from apps.wan.shared.engine.addresses import parse_shared
from apps.wan.uplinks.settings import UplinkOptions
from nfvportal.common.checks import flag_of, list_of, object_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.export.syslog import Receiver
from nfvportal.common.inputs.records import (
    OMIT,
    Key,
    address,
    items,
    pattern,
    prefix,
    read_record,
    record,
    whole,
    word,
    write_record,
)

MAX_PAIRS: Final = 1024
MAX_NEIGHBOURS: Final = 8
MAX_AS: Final = 2**32 - 2
# The middle line of a PEM file.
STANDBY_KEY: Final = re.compile("[A-Za-z0-9+/]{59}=|")
SYNC_PORT: Final = 3780
# The tunnel between the two gateways of a site.
STANDBY_INTERFACE, STANDBY_PORT = "nfvstandby", 3781
# The key of the telemetry lease on a gateway's own site. That of a site pair is its name.
SITE_LEASE: Final = "/site"
# Stands for the gateway's own site among the numbers of site pairs.
SITE: Final = MAX_PAIR_NUMBER + 1
UNNUMBERED: Final = 0
"""The number that a stored spec without ``pairs`` gets for its one pair, when it is read."""
# BIRD's strings have no escapes in common across its versions.
parse_password = pattern(
    re.compile(r"[ !#-\[\]-~]{0,80}"), 'at most 80 printable ASCII characters, without " and \\'
)


def parse_unicast(field: str, value: object) -> str:
    """Return the address of another machine in its standard form.

    Raises:
        InvalidInputError: it is not such an address.
    """
    with contextlib.suppress(ValueError):
        address = ip_address(str(value))
        is_special = (
            address.is_multicast or address.is_unspecified or address.is_loopback or address.is_reserved
        )
        if not is_special and "%" not in str(value) and not (address.version == 6 and address.is_link_local):
            return str(address)
    raise InvalidInputError(
        field, "must be a unicast address like 10.1.1.2 or fd00:1::2, without a prefix length"
    )


@dataclass(frozen=True, slots=True)
class StandbySpec:
    """This gateway's part where a site has two.

    Args:
        number: the VRRP router ID.
        addresses: (interface, address with length) that the active one holds. VRRP uses the first interface.
        is_first: whether the site had this one before.
        peer_key: public key of the other one; empty until that one has reported it.
        peer_address: likewise, its own address on the first interface.
        hold_down_s: after a takeover or a start, the active gateway claims the best health for so long.
        preempt_s: for so long a standby must be in better health.
        agent_timeout_s: after so long without an agent, a gateway loses that part of its priority.
        peer_has_tunnel: the other one has reported a working tunnel to this one, so only what comes through it counts.
    """

    number: Annotated[int, whole(1, 255)]
    addresses: Annotated[tuple[tuple[str, str], ...], parse_shared]
    is_first: Annotated[bool, flag_of]
    peer_key: Annotated[str, pattern(STANDBY_KEY, "a public key of X25519, or empty")]
    peer_address: Annotated[str, address(4), OMIT] = ""
    hold_down_s: Annotated[int, whole(*STANDBY_TIMES_S), OMIT] = STANDBY_HOLD_DOWN_S
    preempt_s: Annotated[int, whole(*STANDBY_TIMES_S), OMIT] = STANDBY_PREEMPT_S
    agent_timeout_s: Annotated[int, whole(*STANDBY_TIMES_S), OMIT] = STANDBY_AGENT_TIMEOUT_S
    peer_has_tunnel: Annotated[bool, flag_of, OMIT] = False

    def to_json(self) -> dict[str, Any]:
        """Return it as JSON values."""
        return write_record(self) | {"addresses": ["=".join(each) for each in self.addresses]}


@dataclass(frozen=True, slots=True)
class Neighbour:
    """A LAN router. ``accepted`` are those of its prefixes that the portal has approved."""

    address: Annotated[str, parse_unicast]
    remote_as: Annotated[int, whole(1, MAX_AS)]
    local_as: Annotated[int, whole(1, MAX_AS)]
    max_prefixes: Annotated[int, whole(1, MAX_LEARNED)]
    allowed: Annotated[tuple[str, ...], items(prefix(4, 6), 0, MAX_LISTED)] = ()
    accepted: Annotated[frozenset[str], items(prefix(4, 6), 0, MAX_LEARNED, frozenset)] = frozenset()
    announces_default: Annotated[bool, flag_of] = False
    password: Annotated[str, parse_password] = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class BgpSpec:
    """BGP with the routers of the site's LAN."""

    neighbours: Annotated[tuple[Neighbour, ...], items(record(Neighbour), 0, MAX_NEIGHBOURS)] = ()


@dataclass(frozen=True, slots=True)
class CheckRequest:
    """One run of the troubleshooting checks.

    Args:
        pair: number of the site pair, or ``SITE``.
        host: what to ping; may be empty.
        lan_prefixes: of this gateway's site.
        outside: link -> the address that the other end uses for this gateway.
        is_lab: the gateway is emulated. It sees the name servers of the portal's machine, but cannot reach them.
    """

    id: Annotated[int, whole(1, 2**53)]
    pair: Annotated[int, whole(0, SITE)]
    host: Annotated[str, parse_host] = ""
    lan_prefixes: Annotated[tuple[str, ...], items(prefix(4, 6), 0, MAX_LISTED)] = ()
    outside: Annotated[Mapping[str, str] | None, object_of, OMIT] = None
    is_lab: Annotated[bool, flag_of] = False


@dataclass(frozen=True)
class GatewaySettings(InternetOptions, UplinkOptions):
    """The part of the spec that is not about one site pair.

    Args:
        uplinks: the preferred one first.
        internet: ``None`` is unmanaged.
        classes: for the uplinks. A tunnel's uplink has those of its site pair.
        targets: what an unmanaged gateway pings through its uplinks.
        listeners: of remote access. There is a second one while some devices have files with the former key.
    """

    standby: Annotated[StandbySpec | None, record(StandbySpec), Key("twin"), OMIT] = None
    bgp: Annotated[BgpSpec, record(BgpSpec), OMIT] = BgpSpec()
    diagnoses: Annotated[tuple[CheckRequest, ...], items(record(CheckRequest), 0, MAX_PAIRS), OMIT] = ()
    lan: Annotated[LanSpec, record(LanSpec), OMIT] = NO_LAN
    firewall: Annotated[FirewallSpec, record(FirewallSpec), OMIT] = DEFAULT_FIREWALL
    uplinks: Annotated[tuple[UplinkSpec, ...], items(record(UplinkSpec), 0, MAX_UPLINKS), OMIT] = ()
    ipsec_peers: Annotated[tuple[IpsecPeer, ...], items(record(IpsecPeer), 0, MAX_PEERS), OMIT] = ()
    internet: Annotated[InternetPolicy | None, record(InternetPolicy), OMIT] = None
    classes: Annotated[tuple[QueuedClass, ...], items(record(QueuedClass), 0, MAX_CLASSES), OMIT] = ()
    targets: Annotated[tuple[str, ...], parse_targets, OMIT] = ()
    listeners: Annotated[tuple[Listener, ...], items(record(Listener), 0, 2), OMIT] = ()
    dynamic_name: Annotated[DynamicName | None, record(DynamicName), OMIT] = None
    direct: Annotated[DirectSpec, record(DirectSpec), OMIT] = NO_DIRECT
    log_server: Annotated[Receiver | None, record(Receiver), OMIT] = None
    flow_collector: Annotated[Receiver | None, record(Receiver), OMIT] = None

    @property
    def open_ports(self) -> list[int]:
        """The UDP ports of remote access and direct tunnels."""
        return [*(each.port for each in self.listeners), *self.direct.ports]


@dataclass(frozen=True, slots=True)
class AskedPair:
    """One entry of ``pairs``. Without ``spec``, what the gateway does for the pair stays as it is.

    Args:
        problem: why the portal cannot describe the pair.
        error: which limit its description breaks.
        said: the description from which ``spec`` was read.
    """

    number: int
    name: str
    spec: PairSpec | None = None
    problem: str = ""
    error: InvalidInputError | None = None
    said: str = field(default="", compare=False, repr=False)


def write_gateway_spec(pairs: Iterable[AskedPair], settings: GatewaySettings) -> dict[str, Any]:
    """Return the spec as JSON values."""
    written = [
        write_record(each.spec)
        if each.spec
        else {"number": each.number, "name": each.name, "problem": each.problem}
        for each in pairs
    ]
    return {"pairs": written, **write_record(settings)}


def parse_settings(spec: Mapping[str, Any]) -> GatewaySettings:
    """Return the gateway's own settings, or raise ``InvalidInputError``."""
    of_its_pair = () if "pairs" in spec else ("internet", "classes")
    own = {key: each for key, each in spec.items() if each is not None and key not in of_its_pair}
    return read_record(GatewaySettings, "", own)


def parse_pair_spec(spec: Mapping[str, Any], number: int = UNNUMBERED, name: str = "") -> PairSpec:
    """Return the spec of one pair, or raise ``InvalidInputError``."""
    return read_record(PairSpec, "", spec, number=number, name=name)


def parse_gateway_spec(spec: Mapping[str, Any], before: Iterable[AskedPair] = ()) -> tuple[AskedPair, ...]:
    """Return what is asked for each pair; a pair that breaks a limit carries its own error.

    Args:
        before: what was asked last time. Unchanged pairs are not read again, and keep their ``spec``.

    Raises:
        InvalidInputError: ``pairs`` is no list, or too long.
    """
    known = {item.said: item.spec for item in before if item.spec}
    if "pairs" not in spec:
        return (_asked(UNNUMBERED, "", spec, set(), known),)
    asked = []
    taken: set[object] = set()
    for at, item in enumerate(list_of("pairs", spec.get("pairs"), 0, MAX_PAIRS)):
        field = f"pairs[{at}]"
        try:
            number = whole_of(f"{field}.number", object_of(field, item).get("number"), 1, MAX_PAIR_NUMBER)
            name = word(64)(f"{field}.name", item.get("name"))
            _take(taken, number, f"{field}.number")
        except InvalidInputError as error:
            asked.append(AskedPair(-1 - at, field, error=error))  # nothing of ours has such a number
            continue
        asked.append(_asked(number, name, item, taken, known))
    return tuple(asked)


def _asked(
    number: int, name: str, item: Mapping[str, Any], taken: set[object], known: Mapping[str, PairSpec]
) -> AskedPair:
    if item.get("problem"):
        return AskedPair(number, name, problem=str(item["problem"])[:500])
    said = repr(item)
    try:
        pair = known.get(said) or parse_pair_spec(item, number, name)
        for at, link in enumerate(pair.links):
            _take(taken, (link.local, link.peer, pair.probe_port), f"links[{at}].peer")
        for at, own in enumerate(pair.subnets.values()):
            if pair.side == "b":
                _take(taken, own, f"virtual_subnets[{at}].prefix")
    except InvalidInputError as error:
        return AskedPair(number, name, error=error)
    return AskedPair(number, name, pair, said=said)


def _take(taken: set[object], value: object, field: str) -> None:
    """Reject what only one pair can have: two would undo each other's work for ever."""
    if value in taken:
        raise InvalidInputError(field, "must differ from that of the gateway's other site pairs")
    taken.add(value)
