"""Chains as people write them, checked: every limit of every field is here, for REST, YAML files and the editor alike.

Errors name the field as ``nfs[2].service.mean_us`` and say what is allowed.
"""

import json
import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from difflib import get_close_matches
from ipaddress import ip_network
from typing import Any, Final, NotRequired, TypedDict, cast

from apps.chains.engine.appliances import BRIDGE, IMPLEMENTATIONS, PARAMETERS, SPREADS, TWO_SIDED
from apps.chains.engine.chain import NFS_MAX, SERVERS_MAX, Chain, NfInstance, ServiceTime
from apps.chains.engine.nfs.defaults import stored_defaults
from apps.chains.engine.nfs.directions import with_directions
from apps.chains.engine.nfs.foreign import FOREIGN, foreign_check
from apps.chains.engine.nfs.registry import MAKERS, make_nf
from apps.chains.engine.nfs.settings import PROTOCOLS
from apps.chains.engine.plane.operators import ROUTES_MAX
from apps.chains.engine.profiles import ActionProfile
from apps.chains.engine.programs.library import shipped_manifests
from apps.chains.engine.streams.profile import inspects_streams, with_reassembly
from apps.chains.formats.named_params import firewall_check, resolved_params, without_networks
from apps.chains.formats.user_values import (
    bit_rate_of,
    boolean_of,
    packet_rate_of,
    params_normalised,
    ports_of,
)
from nfvportal.common.checks import fields_of, list_of, nested_at_most, number_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import list_items
from nfvportal.common.inputs.values import parse_choice
from nfvportal.sdk.nf_parameters import Schema, checked_params

# Enough for an IDS with 1,000 signatures.
PARAMS_MAX_BYTES: Final = 131_072
# With a URL filter's ``blocked``.
WEBSITES_MAX_BYTES: Final = 2_500_000
PARAMS_MAX_DEPTH: Final = 8
PORTS_MAX: Final = 16
SKIPS_MAX: Final = 64
REPLANS: Final = ("off", "propose", "apply")
# Of the optional fields of a chain, for every entry point.
CHAIN_DEFAULTS: Final[Mapping[str, Any]] = {
    "title": "",
    "match": {},
    "packet_bytes": 724.0,
    "slo_p99_ms": None,
    "replan": "propose",
    "fails_over": True,
    "priority": 0,
    "skips": [],
    "is_one_way": False,
    "keeps_awake": False,
    "instances": 1,
    "attachment": "",
    "copy_of": "",
}
# Addresses of pages and of REST that stand where a chain's name does.
NAMES_TAKEN: Final = frozenset({"new", "catalogue", "plans", "analyse", "what-if", "import", "placement"})
NAME = re.compile(r"[a-z0-9][a-z0-9-]{0,62}")
DEVICE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
NAME_WORDS: Final = "must be 1 to 63 lowercase letters, digits and hyphens, not starting with a hyphen"
_UNSTORABLE = re.compile("[\x00\ud800-\udfff]")


class ServiceJson(TypedDict):
    """How long a packet occupies a network function."""

    mean_us: float
    scv: float
    is_waiting: bool


class NfJson(TypedDict):
    """One network function of a chain; without ``service`` it takes as long as its type.

    A stored one has ``is_mptcp_aware``; see ``with_defaults``.
    """

    name: str
    type: str
    params: dict[str, Any]
    service: NotRequired[ServiceJson]
    pinned_server: str
    is_state_advisory: bool
    is_mptcp_aware: NotRequired[bool]


class MatchJson(TypedDict, total=False):
    """Which packets take the chain; what is left out matches everything."""

    networks: list[str]
    src: str
    dst: str
    proto: str
    dst_port: list[int]


class Definition(TypedDict):
    """A chain, complete: what is optional for people is filled in."""

    name: str
    title: str
    nfs: list[NfJson]
    match: MatchJson
    rate_pps: float
    packet_bytes: float
    slo_p99_ms: float | None
    replan: str
    fails_over: bool
    priority: int
    skips: list[str]
    is_one_way: bool
    keeps_awake: bool
    instances: int
    attachment: str
    copy_of: str


class ServerJson(TypedDict):
    """A server that a plan may use."""

    name: str
    cores: float
    link_bps: float


def definition_parse(data: object) -> Definition:
    """Return a chain with every field checked and filled in.

    Raises:
        InvalidInputError: naming the field and the limit; unknown fields too.
    """
    given = fields_of("", data, required=("name", "nfs", "rate_pps"), optional=tuple(CHAIN_DEFAULTS))
    fields = {**CHAIN_DEFAULTS, **given}
    name = slug("name", fields["name"])
    if name in NAMES_TAKEN:
        raise InvalidInputError("name", f"must not be one of {', '.join(sorted(NAMES_TAKEN))}")
    nfs = list_of("nfs", fields["nfs"], 1, NFS_MAX, "network functions")
    slo, attachment, origin = (fields[key] for key in ("slo_p99_ms", "attachment", "copy_of"))
    match = _match(fields["match"])
    if "networks" in match and not attachment:
        raise InvalidInputError("attachment", "is required to match networks by name")
    return {
        "name": name,
        "title": text_of("title", fields["title"], 200),
        "nfs": _unique_names("nfs", [_nf(f"nfs[{index}]", nf) for index, nf in enumerate(nfs)]),
        "match": match,
        "rate_pps": packet_rate_of("rate_pps", fields["rate_pps"], 0.001, 1e9),
        "packet_bytes": number_of("packet_bytes", fields["packet_bytes"], 64, 9216),
        "slo_p99_ms": None if slo is None else number_of("slo_p99_ms", slo, 0.001, 60_000),
        "replan": parse_choice("replan", fields["replan"], REPLANS),
        "fails_over": boolean_of("fails_over", fields["fails_over"]),
        "priority": whole_of("priority", fields["priority"], -100, 100),
        "skips": _skips(name, fields["skips"]),
        "is_one_way": boolean_of("is_one_way", fields["is_one_way"]),
        "keeps_awake": boolean_of("keeps_awake", fields["keeps_awake"]),
        "instances": whole_of("instances", fields["instances"], 1, ROUTES_MAX),
        "attachment": "" if attachment in (None, "") else device_name("attachment", attachment),
        "copy_of": "" if origin in (None, "") else slug("copy_of", origin),
    }


def servers_parse(field: str, data: object) -> list[ServerJson]:
    """Return servers with every field checked.

    Raises:
        InvalidInputError: naming the field and the limit.
    """
    rows: list[ServerJson] = []
    for index, item in enumerate(list_of(field, data, 1, SERVERS_MAX, "servers")):
        at = f"{field}[{index}]"
        fields = fields_of(at, item, required=("name", "cores"), optional=("link_bps",))
        rows.append(
            {
                "name": device_name(f"{at}.name", fields["name"]),
                "cores": number_of(f"{at}.cores", fields["cores"], 0.01, 4096),
                "link_bps": bit_rate_of(f"{at}.link_bps", fields.get("link_bps", 10e9), 1e3, 1e13),
            }
        )
    return _unique_names(field, rows)


def service_parse(field: str, data: object) -> ServiceJson:
    """Return how long a network function takes, checked."""
    fields = fields_of(field, data, required=("mean_us",), optional=("scv", "is_waiting"))
    return {
        "mean_us": number_of(f"{field}.mean_us", fields["mean_us"], 0.001, 60e6),
        "scv": number_of(f"{field}.scv", fields.get("scv", 1.0), 0, 1000),
        "is_waiting": boolean_of(f"{field}.is_waiting", fields.get("is_waiting", False)),
    }


def _nf(field: str, data: object) -> NfJson:
    fields = fields_of(field, data, required=("name", "type"), optional=(
        "params", "service", "pinned_server", "is_state_advisory", "is_mptcp_aware"))  # fmt: skip
    server = fields.get("pinned_server", "")
    nf: NfJson = {
        "name": slug(f"{field}.name", fields["name"]),
        "type": type_slug(f"{field}.type", fields["type"]),
        "params": params_parse(f"{field}.params", fields.get("params", {})),
        "pinned_server": device_name(f"{field}.pinned_server", server) if server != "" else "",
        "is_state_advisory": boolean_of(f"{field}.is_state_advisory", fields.get("is_state_advisory", False)),
    }
    if "is_mptcp_aware" in fields:
        nf["is_mptcp_aware"] = boolean_of(f"{field}.is_mptcp_aware", fields["is_mptcp_aware"])
    if nf["type"] in MAKERS or nf["type"] in FOREIGN:
        nf["params"] = params_normalised(f"{field}.params", nf["params"])
    else:  # the catalogue decides what runs this type, and that implementation reports invalid values
        with suppress(InvalidInputError):
            nf["params"] = params_normalised(f"{field}.params", nf["params"])
    if fields.get("service") is not None:
        nf["service"] = service_parse(f"{field}.service", fields["service"])
    return nf


def _skips(own_name: str, data: object) -> list[str]:
    listed = list_of("skips", list_items(data) if isinstance(data, str) else data, 0, SKIPS_MAX, "chains")
    names = {slug(f"skips[{index}]", each) for index, each in enumerate(listed)}
    if own_name in names:
        raise InvalidInputError("skips", "must name other chains")
    return sorted(names)


def _match(data: object) -> MatchJson:
    fields = fields_of("match", data, optional=("networks", "src", "dst", "proto", "dst_port"))
    match: MatchJson = {}
    if names := fields.get("networks"):
        if fields.get("src"):
            raise InvalidInputError("match.networks", "replaces match.src: give only one of them")
        listed = list_of("match.networks", list_items(names) if isinstance(names, str) else names, 1, 16)
        match["networks"] = sorted({text_of("match.networks", each, 32, 1).lower() for each in listed})
    if fields.get("src"):
        match["src"] = prefix_parse("match.src", fields["src"])
    if fields.get("dst"):
        match["dst"] = prefix_parse("match.dst", fields["dst"])
    if "src" in match and "dst" in match and (":" in match["src"]) != (":" in match["dst"]):
        raise InvalidInputError("match.dst", "must be of the same IP version as match.src")
    if fields.get("proto"):
        match["proto"] = parse_choice("match.proto", fields["proto"], PROTOCOLS)
    ports = fields.get("dst_port")
    if ports not in (None, []):
        if match.get("proto") not in ("tcp", "udp"):
            raise InvalidInputError("match.proto", "must be tcp or udp when match.dst_port is given")
        match["dst_port"] = _ports(ports)
    return match


def _ports(data: object) -> list[int]:
    items = data if isinstance(data, list) else [data]
    ports: set[int] = set()
    for index, item in enumerate(items):
        ports.update(ports_of(f"match.dst_port[{index}]", item, PORTS_MAX))
        if len(ports) > PORTS_MAX or index >= PORTS_MAX:
            raise InvalidInputError("match.dst_port", f"must be at most {PORTS_MAX} ports")
    return sorted(ports)


def prefix_parse(field: str, value: object) -> str:
    """Return an IP prefix in its canonical form."""
    try:
        if not isinstance(value, str) or len(value) > 64 or "%" in value:  # any text passes as an IPv6 zone
            raise ValueError("no prefix")
        return str(ip_network(value))
    except ValueError as error:
        words = "must be a prefix such as 10.0.0.0/8 or 2001:db8::/32, with no host bits set"
        raise InvalidInputError(field, words) from error


def params_parse(field: str, value: object) -> dict[str, Any]:
    """Return an implementation's settings: any JSON object of limited size; its meaning is checked elsewhere."""
    if not isinstance(value, dict) or not all(isinstance(name, str) for name in value):
        raise InvalidInputError(field, "must be an object")
    try:
        text = json.dumps(value, allow_nan=False)
    except (ValueError, TypeError, RecursionError) as error:
        raise InvalidInputError(
            field, "must hold only text, finite numbers, true, false, null, lists, objects"
        ) from error
    most, advice = PARAMS_MAX_BYTES, ""
    if isinstance(value.get("blocked"), list):
        most, advice = WEBSITES_MAX_BYTES, "; put more websites into a block list"
    if len(text) > most:
        raise InvalidInputError(field, f"must be at most {most} characters of JSON{advice}")
    nested_at_most(field, value, PARAMS_MAX_DEPTH)
    if "\\u0000" in text or _UNSTORABLE.search(text):
        raise InvalidInputError(field, "must not contain NUL characters")
    parsed: dict[str, Any] = json.loads(text)
    return parsed


def _unique_names(field: str, rows: list[Any]) -> list[Any]:
    seen: set[str] = set()
    for index, row in enumerate(rows):
        if row["name"] in seen:
            raise InvalidInputError(
                f"{field}[{index}].name", f"must be unique; {row['name']} is already used"
            )
        seen.add(row["name"])
    return rows


def slug(field: str, value: object) -> str:
    """Return a name of a chain or network function."""
    if not isinstance(value, str) or not NAME.fullmatch(value):
        raise InvalidInputError(field, NAME_WORDS)
    return value


def type_slug(field: str, value: object) -> str:
    """Return a catalogue slug; underscores are allowed, as in ``load_balancer``."""
    if not isinstance(value, str) or not re.fullmatch(r"[a-z0-9][a-z0-9_-]{0,62}", value):
        raise InvalidInputError(field, "must be 1 to 63 lowercase letters, digits, hyphens and underscores")
    return value


def device_name(field: str, value: object) -> str:
    """Return a server's name."""
    if not isinstance(value, str) or not DEVICE_NAME.fullmatch(value):
        raise InvalidInputError(
            field, "must be the name of a device: letters, digits, dots, hyphens, underscores"
        )
    return value


@dataclass(frozen=True, slots=True)
class KnownType:
    """What the catalogue knows of a type of network function; ``implementation`` is empty when it cannot be run.

    ``parameters`` is the schema that its package or manifest declares.
    """

    profile: ActionProfile
    service: ServiceTime
    implementation: str = ""
    attachment: str = ""
    parameters: Schema | None = None

    @property
    def default_params(self) -> dict[str, Any]:
        """The parameters that a new NF starts with."""
        return stored_defaults(self.implementation, self.profile, self.parameters)

    @property
    def has_own_ports(self) -> bool:
        """Whether it is an appliance or a two-sided program."""
        return self.attachment == TWO_SIDED or self.implementation in IMPLEMENTATIONS

    @property
    def is_mptcp_aware(self) -> bool:
        """The default of that option, in a chain that is not one-way."""
        return bool(self.implementation) and not self.has_own_ports and inspects_streams(self.profile)


def with_defaults(
    definition: Definition, types: Mapping[str, KnownType], stored: Sequence[NfJson] = ()
) -> Definition:
    """Return a chain whose NFs have the settings that depend on their types.

    Args:
        stored: the NFs of its previous version. One with the same name and type keeps the values that are omitted.

    Raises:
        InvalidInputError: a network function is of a type that the catalogue does not know.
    """
    earlier = {(nf["name"], nf["type"]): nf for nf in stored}
    nfs = []
    for index, nf in enumerate(definition["nfs"]):
        known = types.get(nf["type"])
        if known is None:
            raise InvalidInputError(f"nfs[{index}].type", _unknown_type_message(nf["type"], types))
        before = earlier.get((nf["name"], nf["type"]), nf)
        omitted = {
            name: before["params"].get(name, default)
            for name, default in known.default_params.items()
            if name not in nf["params"]
        }
        is_aware = before.get("is_mptcp_aware", known.is_mptcp_aware) and not definition["is_one_way"]
        nfs.append(
            {**nf, "params": nf["params"] | omitted, "is_mptcp_aware": nf.get("is_mptcp_aware", is_aware)}
        )
    return cast(Definition, {**definition, "nfs": nfs})


def chain_of(definition: Definition, types: Mapping[str, KnownType]) -> Chain:
    """Return the chain that the engine takes.

    Raises:
        InvalidInputError: a network function is of a type that the catalogue does not know.
    """
    definition = with_defaults(definition, types)
    nfs = []
    for index, nf in enumerate(definition["nfs"]):
        known = types[nf["type"]]
        service = ServiceTime(**nf["service"]) if "service" in nf else known.service
        is_mptcp_aware, option = nf["is_mptcp_aware"], f"nfs[{index}].is_mptcp_aware"
        if is_mptcp_aware and definition["is_one_way"]:
            raise InvalidInputError(option, "must be off in a one-way chain: reassembly needs the replies")
        if known.has_own_ports:
            _check_own_ports(definition, index, known)
        profile = with_directions(known.implementation, nf["params"], known.profile)
        nfs.append(
            NfInstance(
                name=nf["name"],
                type=nf["type"],
                profile=with_reassembly(option, profile) if is_mptcp_aware else profile,
                service=service,
                params=nf["params"],
                pinned_server=nf["pinned_server"],
                is_state_advisory=nf["is_state_advisory"],
                is_mptcp_aware=is_mptcp_aware,
                attachment=known.attachment,
            )
        )
    slo = definition["slo_p99_ms"]
    return Chain(
        name=definition["name"],
        nfs=tuple(nfs),
        rate_pps=definition["rate_pps"],
        packet_bytes=definition["packet_bytes"],
        slo_p99_us=None if slo is None else slo * 1000,
        is_one_way=definition["is_one_way"],
        instances=definition["instances"],
    )


def _check_own_ports(definition: Definition, index: int, known: KnownType) -> None:
    """Reject the options that an appliance or a two-sided program cannot have."""
    nf = definition["nfs"][index]
    if definition["instances"] > 1:
        raise InvalidInputError("instances", f"must be 1 in a chain with {nf['type']}")
    if definition["is_one_way"] and known.attachment != "passive":
        raise InvalidInputError("is_one_way", f"must be off: {nf['type']} needs the return traffic")
    if nf.get("is_mptcp_aware"):
        raise InvalidInputError(f"nfs[{index}].is_mptcp_aware", f"is not available for {nf['type']}")
    if nf["params"].get(SPREADS) and (known.implementation, known.attachment) != (BRIDGE, TWO_SIDED):
        raise InvalidInputError(f"nfs[{index}].params.{SPREADS}", "is for bridges without a declared profile")
    if known.implementation in IMPLEMENTATIONS and any(
        one["type"] == nf["type"] for one in definition["nfs"][:index]
    ):
        raise InvalidInputError(
            f"nfs[{index}].type", f"the appliance {nf['type']} can be in a chain only once"
        )


def _unknown_type_message(name: str, known: Collection[str]) -> str:
    similar = get_close_matches(name, known, n=1)
    hint = f"; did you mean {similar[0]}?" if similar else f": {', '.join(sorted(known)) or 'none yet'}."
    return (
        f"must be a known NF type{hint} To add the type {name}, install its Python package or program manifest "
        "on a chain server, or register it as an appliance"
    )


def _check_actions(params: Mapping[str, Any]) -> None:
    for index, rule in enumerate(params.get("rules", ())):
        if "action" not in rule:
            raise InvalidInputError(f"params.rules[{index}].action", "is required: allow, deny or reject")


def settings_check(
    field: str, implementation: str, params: Mapping[str, Any], schema: Schema | None = None
) -> None:
    """Refuse settings that an implementation refuses; foreign programs themselves are asked on the server they run on.

    Args:
        schema: of an implementation that does not ship with the product.

    Raises:
        InvalidInputError: naming the field below ``field`` and the limit.
    """
    try:
        params = without_networks(implementation, params)
        if implementation == "firewall":
            firewall_check(params)
            _check_actions(params)
        elif implementation in MAKERS:
            make_nf(implementation, resolved_params(implementation, params, {}))
        elif implementation in shipped_manifests():
            shipped_manifests()[implementation].checked(params)
        elif implementation in FOREIGN:
            foreign_check(implementation, params)
        elif implementation in IMPLEMENTATIONS:
            checked_params(PARAMETERS, params)
        elif schema is not None:
            checked_params(schema, params)
    except InvalidInputError as error:
        raise InvalidInputError(f"{field}.{error.field}", error.limit) from error
