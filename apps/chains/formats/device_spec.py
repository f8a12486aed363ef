"""The specs of the roles ``chains.classifier`` and ``chains.server``. The portal writes them, and agents read them."""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Annotated, Any, Final

from apps.chains.engine.appliances import PROBES
from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.flow_match import MATCH_FIELDS, FlowMatch, read_match
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.plane.addresses import ChainAddress, addresses_from_json
from apps.chains.engine.plane.bulk import TABLE_MIN, LongFrames
from apps.chains.engine.plane.operators import (
    BRANCHES_MAX,
    OPERATORS_MAX,
    ROUTES_MAX,
    Operator,
    OperatorKind,
    OperatorTable,
    checked_table,
    operator_from_json,
)
from apps.chains.engine.plane.shim import EPOCH_MAX, PATH_MAX
from nfvportal.common.checks import flag_of, object_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.records import (
    OMIT,
    Reader,
    address,
    choice,
    items,
    member,
    optional,
    or_empty,
    read_record,
    record,
    table,
    text,
    whole,
)
from nfvportal.common.name_lists import parse_list_name, parse_list_versions

FABRIC_MTU: Final = 1600
PATHS_MAX: Final = 128
NFS_MAX: Final = 64
RULES_MAX: Final = 4096
BUCKETS_MAX: Final = 4096
OTHER_INTERFACES_MAX: Final = 128
SPLIT_BY: Final = ("src", "dst", "src_port", "dst_port")
MAC_ADDRESS = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
# The agent replaces interfaces with this prefix, so a spec cannot name one of the machine's own.
LOCAL_FABRIC_PREFIX: Final = "nfv-"
_PATH, _EPOCH, _OPERATOR = whole(1, PATH_MAX), whole(1, EPOCH_MAX), whole(1, OPERATORS_MAX)
_PORT = whole(0, 65_535)
INSTANCES_MAX: Final = 8


class Mac(bytes):
    """A MAC address."""

    def to_json(self) -> str:
        """Return it as text."""
        return self.hex(":")


def mac_of(path: str, value: object) -> Mac:
    """Return the MAC address in a text. Raises ``InvalidInputError``."""
    if not isinstance(value, str) or not MAC_ADDRESS.fullmatch(value):
        raise InvalidInputError(path, "must be a MAC address, e.g. 02:00:00:00:00:01")
    return Mac.fromhex(value.replace(":", ""))


def _number_key(high: int) -> Reader:
    return lambda path, key: whole_of(path, int(str(key)) if str(key).isdigit() else key, 1, high)


def _rows(kind: type, most: int) -> Reader:
    return optional(items(record(kind), 0, most), ())


def _match_of(path: str, value: object) -> object:
    read_match(Settings(value, path, MATCH_FIELDS))
    return value


def _empty() -> Any:
    return field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class PoolSpec:
    """A NAT's public address and ports, of which each route has a part; see ``nfs/nat``."""

    public: Annotated[str, address(4)]
    port_low: Annotated[int, whole(1, 65_535)]
    size: Annotated[int, whole(1, 65_535)]


@dataclass(frozen=True, slots=True)
class SplitSpec:
    """Which connections take which route.

    Args:
        buckets: the route of each bucket.
        by: the words of ``MATCH_FIELDS`` that select a connection's bucket. No NF of the chain changes them.
        is_remembered: whether known connections stay on their route when their bucket moves.
        keeps_siblings: whether a Multipath TCP subflow takes the route of its connection.
        pool: if set, the NAT changes ``by``, and a translated connection takes the route of its port.
    """

    buckets: Annotated[tuple[int, ...], items(whole(0, ROUTES_MAX - 1), 1, BUCKETS_MAX)]
    by: Annotated[tuple[str, ...], items(choice(*SPLIT_BY), 1, len(SPLIT_BY))]
    is_remembered: Annotated[bool, flag_of] = True
    keeps_siblings: Annotated[bool, flag_of, OMIT] = False
    pool: Annotated[PoolSpec | None, optional(record(PoolSpec)), OMIT] = None

    def mask(self, address_bytes: int) -> bytes:
        """Return the mask of the bytes in a flow's key that select its bucket."""
        sizes = {"src": address_bytes, "dst": address_bytes, "src_port": 2, "dst_port": 2, "proto": 1}
        return b"".join((b"\xff" if word in self.by else b"\0") * size for word, size in sizes.items())


@dataclass(frozen=True, slots=True)
class SegmentSpec:
    """A part of a path, see ``plane/segments``.

    Args:
        translates: whether it has a NAT or a load balancer.
        stage: its number if it is a stage, see ``plane/stages``; ``steps``: the operators of a row.
        table_flows: if its flows may be offloaded, the size of its smallest table.
    """

    entry: Annotated[int, _OPERATOR]
    exit: Annotated[int, _OPERATOR]
    port: Annotated[int, _PORT] = 0
    translates: Annotated[bool, flag_of] = False
    long_frames: Annotated[LongFrames, member(LongFrames)] = LongFrames.SEGMENTS
    takes_pieces: Annotated[bool, flag_of] = False
    stage: Annotated[int, _PORT, OMIT] = 0
    steps: Annotated[
        tuple[tuple[int, ...], ...], items(items(_OPERATOR, 1, BRANCHES_MAX), 0, NFS_MAX), OMIT
    ] = ()
    table_flows: Annotated[int, whole(0, 1 << 32), OMIT] = 0


@dataclass(frozen=True, slots=True)
class SteeredSpec:
    """The steered form of a path: the fields in which it differs."""

    first: Annotated[int, _OPERATOR]
    operators: Annotated[tuple[Operator, ...], items(operator_from_json, 1, OPERATORS_MAX)]
    segments: Annotated[tuple[SegmentSpec, ...], items(record(SegmentSpec), 1, OPERATORS_MAX)]


@dataclass(frozen=True, kw_only=True)
class PathSpec:
    """One epoch of one direction of a chain. For the last five fields, see ``bulk_to_json``.

    Args:
        peers: by the names in the operator table; ``groups``: by mirror.
        is_return: for return traffic, which enters at the egress and leaves by the ingress.
        split: needed with several routes.
        may_reply: whether one of its NFs may reply to senders.
        segments: empty unless it has a two-sided NF. It then has a single route.
        steered: its second form, see ``plane/stages``.
        obstacle: why its packets must pass user space. The classifier reports it, like its own reasons.
    """

    path: Annotated[int, _PATH]
    epoch: Annotated[int, _EPOCH]
    chain: Annotated[str, text(200, 1)]
    first: Annotated[int, _OPERATOR]
    operators: Annotated[tuple[Operator, ...], items(operator_from_json, 1, OPERATORS_MAX)]
    peers: Annotated[Mapping[str, Mac], table(text(200), mac_of)] = _empty()
    groups: Annotated[Mapping[int, Mac], table(_number_key(OPERATORS_MAX), mac_of)] = _empty()
    timeout_us: Annotated[int, whole(1_000, 60_000_000)] = 200_000
    is_checked: Annotated[bool, flag_of] = True
    is_return: Annotated[bool, flag_of, OMIT] = False
    split: Annotated[SplitSpec | None, optional(record(SplitSpec)), OMIT] = None
    keeps_awake: Annotated[bool, flag_of] = False
    may_reply: Annotated[bool, flag_of, OMIT] = False
    segments: Annotated[tuple[SegmentSpec, ...], _rows(SegmentSpec, OPERATORS_MAX), OMIT] = ()
    steered: Annotated[SteeredSpec | None, optional(record(SteeredSpec)), OMIT] = None
    obstacle: Annotated[str, text(500), OMIT] = ""
    long_frames: Annotated[LongFrames, member(LongFrames)] = LongFrames.SEGMENTS
    is_offloadable: Annotated[bool, flag_of] = False
    takes_pieces: Annotated[bool, flag_of, OMIT] = False
    offloads_released: Annotated[bool, flag_of, OMIT] = False
    table_flows: Annotated[int, whole(1, 1 << 32), OMIT] = TABLE_MIN

    @cached_property
    def table(self) -> OperatorTable:
        """Its operators by their IDs."""
        return checked_table(self.first, self.operators)

    @cached_property
    def steered_form(self) -> "PathSpec | None":
        """Its second form. On the fabric that has an epoch of its own, which is far from those of plans."""
        if (form := self.steered) is None:
            return None
        epoch = (self.epoch + EPOCH_MAX // 2) % EPOCH_MAX + 1
        return replace(
            self,
            epoch=epoch,
            first=form.first,
            operators=form.operators,
            segments=form.segments,
            steered=None,
            groups={},
        )

    @property
    def entries(self) -> list[int]:
        """The operators to which the classifier sends: the first of each segment, or else of each route."""
        return [segment.entry for segment in self.segments] or self.table.entries

    def check(self) -> None:
        """Require that segments, groups and buckets refer to the table."""
        if any(
            not {one.entry, one.exit}.union(*one.steps) <= self.table.by_id.keys() for one in self.segments
        ):
            raise InvalidInputError("segments", "must name operators of the path")
        if self.steered_form:
            self.steered_form.check()
        mirrors = {one.id for one in self.table.operators if one.kind is OperatorKind.MIRROR}
        if others := self.groups.keys() - mirrors:
            raise InvalidInputError(f"groups.{min(others)}", "must be the id of a mirror")
        route_count = len(self.table.entries)
        if self.split is None and route_count > 1:
            raise InvalidInputError("split", "must be an object")
        if self.split and max(self.split.buckets) >= route_count:
            raise InvalidInputError("split.buckets", f"must be from 0 to {route_count - 1}")


@dataclass(frozen=True, slots=True)
class ApplianceSpec:
    """One instance of an appliance: the server's interfaces to it, and its health probe. A tap may lack a WAN side.

    ``is_draining``: it gets no new connections while another instance is healthy.
    """

    name: Annotated[str, text(64, 1)]
    lan_interface: Annotated[str, interface_of]
    wan_interface: Annotated[str, or_empty(interface_of)] = ""
    probe: Annotated[str, choice(*PROBES)] = "frame"
    probe_source: Annotated[str, or_empty(address(4)), OMIT] = ""
    probe_destination: Annotated[str, or_empty(address(4)), OMIT] = ""
    probe_port: Annotated[int, _PORT, OMIT] = 0
    probe_gateway: Annotated[str, or_empty(address(4)), OMIT] = ""
    is_draining: Annotated[bool, flag_of, OMIT] = False

    @property
    def interfaces(self) -> tuple[str, str]:
        """The LAN side and the WAN side."""
        return self.lan_interface, self.wan_interface or self.lan_interface

    def check(self) -> None:
        """Require what its probe needs."""
        needed = ["probe_source", "probe_destination"] if self.probe in ("ping", "udp", "tcp") else []
        for name in needed + ["probe_port"] * (self.probe in ("udp", "tcp")):
            if not getattr(self, name):
                raise InvalidInputError(name, f"is required for the probe {self.probe}")
        if self.lan_interface == self.wan_interface:
            raise InvalidInputError("wan_interface", "must differ from the LAN-side interface")


@dataclass(frozen=True, slots=True)
class NfSpec:
    """One NF instance on a server. The agent adds the last four fields.

    Args:
        indexes: its index in the operator table of each epoch.
        writes: the fields that it may write; ``None`` if that is not checked.
        return_path: the path of its return traffic; 0 if it sees none.
        route: the route that leads to it.
        reassembly: empty, or whether the reassembler before it is ``passive`` or ``inline``.
        is_plugin: whether its type was installed on the device, and so may have been removed since.
        may_drop, profile: of a plugin, as planned. Python packages are held to ``may_drop``.
        port: its number if it is two-sided, see ``plane/segments``.
        appliances: of an appliance, its instances on this server. The first healthy one is used.
        is_steered: of an appliance, whether it is in a stage, see ``plane/stages``.
        live: the parameters that its program reloads without a restart.
        code: the server's copy of the package or manifest that it runs; empty for what is installed.
        home: the server's state folder; empty if nothing outlives the process.
        lists: the folders of the block lists that it names.
    """

    instance: Annotated[str, text(200, 1)]
    type: Annotated[str, text(200, 1)]
    params: Annotated[Mapping[str, Any], optional(object_of, {})]
    path: Annotated[int, _PATH]
    indexes: Annotated[Mapping[int, int], table(_number_key(EPOCH_MAX), whole(0, 254))]
    writes: Annotated[frozenset[Field] | None, optional(items(member(Field), 0, 64, frozenset))] = None
    return_path: Annotated[int, whole(0, PATH_MAX), OMIT] = 0
    route: Annotated[int, whole(0, ROUTES_MAX - 1), OMIT] = 0
    reassembly: Annotated[str, choice("", "passive", "inline"), OMIT] = ""
    is_plugin: Annotated[bool, flag_of, OMIT] = False
    may_drop: Annotated[bool, flag_of] = True
    profile: Annotated[Mapping[str, Any] | None, optional(object_of), OMIT] = None
    port: Annotated[int, _PORT, OMIT] = 0
    appliances: Annotated[tuple[ApplianceSpec, ...], _rows(ApplianceSpec, INSTANCES_MAX), OMIT] = ()
    is_steered: Annotated[bool, flag_of, OMIT] = False
    live: Annotated[frozenset[str], items(text(200), 0, 256, frozenset), OMIT] = frozenset()
    code: Annotated[str, text(4096), OMIT] = ""
    home: Annotated[str, text(4096), OMIT] = ""
    lists: Annotated[Mapping[str, str], table(parse_list_name, text(4096)), OMIT] = _empty()

    @property
    def places(self) -> list[tuple[int, int, int, int]]:
        """The paths, epochs, routes and indexes that lead to it."""
        paths = (self.path, self.return_path) if self.return_path else (self.path,)
        return [(path, epoch, self.route, index) for path in paths for epoch, index in self.indexes.items()]

    @property
    def key(self) -> str:
        """What identifies its process: the same instance with the same settings, in any epoch."""
        fixed = {name: value for name, value in self.params.items() if name not in self.live}
        kind = f"{self.type}{self.reassembly}{self.code}{self.port or ''}{self.appliances or ''}"
        return f"{self.path} {self.instance} {kind} {json.dumps(fixed, sort_keys=True)}"


@dataclass(frozen=True, slots=True)
class RuleSpec:
    """The packets that take a path. See ``plane/layers`` for ``skips``, and ``yields_to`` of a return path."""

    path: Annotated[int, _PATH]
    match: Annotated[Mapping[str, Any], _match_of] = _empty()
    skips: Annotated[tuple[int, ...], items(_PATH, 0, PATHS_MAX), OMIT] = ()
    yields_to: Annotated[tuple[int, ...], items(_PATH, 0, PATHS_MAX), OMIT] = ()

    @property
    def flow_match(self) -> FlowMatch:
        """The parsed match."""
        return read_match(Settings(self.match, "match", MATCH_FIELDS))


@dataclass(frozen=True, slots=True)
class Trace:
    """Packets of a path to follow."""

    path: Annotated[int, _PATH]
    nonce: Annotated[str, text(200, 1)]
    count: Annotated[int, whole(1, 16)] = 1


@dataclass(frozen=True, slots=True)
class Stepped:
    """Replaces the clock in a proof: packet n of a path has the time ``start_us + n * step_us``.

    Two runs of one capture then leave comparable state, and latencies mean nothing. ``start_us`` must be within years
    of now, see ``shim``.
    """

    start_us: Annotated[int, whole(0, 1 << 62)]
    step_us: Annotated[int, whole(1, 1_000_000_000)]


@dataclass(frozen=True, slots=True)
class StateQuestion:
    """Each new nonce asks every NF once for the digest of its state."""

    nonce: Annotated[str, text(200, 1)]


@dataclass(frozen=True, slots=True)
class LocalFabricSpec:
    """The two interfaces of a device that is both classifier and server. ``parent``: the physical fabric, or empty."""

    ends: Annotated[Mapping[str, Mac], table(interface_of, mac_of)]
    parent: Annotated[str, or_empty(interface_of)] = ""

    def check(self) -> None:
        """Require two interfaces of ours."""
        if len(self.ends) != 2 or not all(name.startswith(LOCAL_FABRIC_PREFIX) for name in self.ends):
            raise InvalidInputError("ends", f"must be two interfaces named {LOCAL_FABRIC_PREFIX}...")


@dataclass(frozen=True, kw_only=True)
class DeviceSpec:
    """What both roles have."""

    fabric: Annotated[str, interface_of]
    local_fabric: Annotated[LocalFabricSpec | None, optional(record(LocalFabricSpec)), OMIT] = None
    paths: Annotated[tuple[PathSpec, ...], _rows(PathSpec, PATHS_MAX)] = ()

    def check(self) -> None:
        """Require distinct epochs."""
        if len({(path.path, path.epoch) for path in self.paths}) != len(self.paths):
            raise InvalidInputError("paths", "must name each path and epoch once")


@dataclass(frozen=True, kw_only=True)
class ServerSpec(DeviceSpec):
    """``views``: the results of the NFs' views, by instance. ``has_trials``: whether to run the self-test.

    ``lists``: the digests of the block lists that the NFs name.
    """

    nfs: Annotated[tuple[NfSpec, ...], _rows(NfSpec, NFS_MAX)] = ()
    views: Annotated[Mapping[str, Any] | None, optional(object_of), OMIT] = None
    lists: Annotated[Mapping[str, str], parse_list_versions, OMIT] = _empty()
    has_trials: Annotated[bool, flag_of] = False
    state: Annotated[StateQuestion | None, optional(record(StateQuestion)), OMIT] = None

    def check(self) -> None:
        """Also require distinct NFs."""
        super().check()
        if len({nf.key for nf in self.nfs}) != len(self.nfs):
            raise InvalidInputError("nfs", "must list each instance once with the same params")


@dataclass(frozen=True, kw_only=True)
class AttachmentSpec:
    """The classifier's interfaces. Without ``mode`` and the two fields after it, the agent leaves the kernel alone."""

    ingress: Annotated[str, interface_of]
    egress: Annotated[str, or_empty(interface_of)]
    mode: Annotated[str | None, choice("transparent", "routed"), OMIT] = None
    on_failure: Annotated[str | None, choice("closed", "open"), OMIT] = None
    propagates_link_state: Annotated[bool | None, flag_of, OMIT] = None
    other_ingress: Annotated[tuple[str, ...], items(interface_of, 0, OTHER_INTERFACES_MAX), OMIT] = ()
    # If all routed networks are inspected: the names of the exceptions.
    skipped_networks: Annotated[tuple[str, ...] | None, items(text(32, 1), 0, OTHER_INTERFACES_MAX), OMIT] = (
        None
    )
    # The LAN interfaces whose DNS with the machine itself passes the chains too.
    resolver_ingress: Annotated[tuple[str, ...], items(interface_of, 0, OTHER_INTERFACES_MAX + 1), OMIT] = ()
    has_standby: Annotated[bool, flag_of, OMIT] = False
    addresses: Annotated[tuple[ChainAddress, ...], addresses_from_json, OMIT] = ()


@dataclass(frozen=True, kw_only=True)
class ClassifierSpec(DeviceSpec, AttachmentSpec):
    """``rules`` apply at the ingress, ``return_rules`` at the egress. ``active``: the epoch of each path."""

    rules: Annotated[tuple[RuleSpec, ...], _rows(RuleSpec, RULES_MAX)] = ()
    return_rules: Annotated[tuple[RuleSpec, ...], _rows(RuleSpec, RULES_MAX)] = ()
    active: Annotated[Mapping[int, int], table(_number_key(PATH_MAX), _EPOCH)] = _empty()
    trace: Annotated[Trace | None, optional(record(Trace)), OMIT] = None
    stepped: Annotated[Stepped | None, optional(record(Stepped)), OMIT] = None

    def check(self) -> None:
        """Also require that active epochs are installed."""
        super().check()
        if missing := self.active.items() - {(path.path, path.epoch) for path in self.paths}:
            raise InvalidInputError("active", f"must name installed epochs, not {sorted(missing)}")


# Both raise ``InvalidInputError``.
parse_server_spec: Callable[[object], ServerSpec] = partial(read_record, ServerSpec, "")
parse_classifier_spec: Callable[[object], ClassifierSpec] = partial(read_record, ClassifierSpec, "")


def differs_only_in_views(spec: Mapping[str, Any], before: Mapping[str, Any] | None) -> bool:
    """Whether a server's spec brings new results for the views of its NFs, and nothing else."""
    return before is not None and spec != before and {**spec, "views": None} == {**before, "views": None}
