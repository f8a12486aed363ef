"""What the portal asks of classifier and servers: desired specs, checked and turned into values."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.flow_match import MATCH_FIELDS, FlowMatch, read_match
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.plane.addresses import ChainAddress, addresses_from_json
from apps.chains.engine.plane.bulk import TABLE_MIN, LongFrames
from apps.chains.engine.plane.operators import (
    ROUTES_MAX,
    OperatorKind,
    OperatorTable,
    operator_table_from_json,
)
from apps.chains.engine.plane.shim import EPOCH_MAX, PATH_MAX
from nfvportal.inputs.config_text import interface_of
from nfvportal.lib.checks import choice_of, flag_of, list_of, object_of, text_of, whole_of
from nfvportal.lib.errors import InvalidInputError

FABRIC_MTU: Final = 1600
PATHS_MAX: Final = 128
NFS_MAX: Final = 64
RULES_MAX: Final = 4096
BUCKETS_MAX: Final = 4096
SPLIT_BY: Final = ("src", "dst", "src_port", "dst_port")
MAC_ADDRESS = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")


@dataclass(frozen=True, slots=True)
class SplitSpec:
    """Which connections take which route.

    Args:
        route_count: routes there are; buckets: route of each bucket.
        by: what of a connection tells its bucket: words of ``MATCH_FIELDS`` that no function on the way changes.
        is_remembered: whether known connections stay on their route when their bucket moves.
        keeps_siblings: whether a Multipath TCP subflow takes the route of its connection.
    """

    route_count: int
    buckets: tuple[int, ...]
    by: tuple[str, ...]
    is_remembered: bool
    keeps_siblings: bool = False

    def mask(self, address_bytes: int) -> bytes:
        """Return what of a flow's key counts."""
        sizes = {"src": address_bytes, "dst": address_bytes, "src_port": 2, "dst_port": 2, "proto": 1}
        return b"".join((b"\xff" if word in self.by else b"\0") * size for word, size in sizes.items())


@dataclass(frozen=True, slots=True)
class PathSpec:
    """One epoch of one path. ``peers``: name in the table -> MAC; ``groups``: mirror operator -> group MAC.

    ``is_return``: for replies, which come in at the egress and leave by the ingress. ``split``: with several routes.
    ``may_reply``: whether an NF on it may reply to senders. For the shortcuts, see ``bulk_to_json``.
    """

    path: int
    epoch: int
    chain: str
    table: OperatorTable
    peers: dict[str, bytes]
    groups: dict[int, bytes]
    timeout_us: int
    is_checked: bool
    is_return: bool = False
    split: SplitSpec | None = None
    keeps_awake: bool = False
    long_frames: LongFrames = LongFrames.SEGMENTS
    is_offloadable: bool = False
    may_reply: bool = False
    takes_pieces: bool = False
    offloads_released: bool = False
    table_flows: int = TABLE_MIN


@dataclass(frozen=True, slots=True)
class NfSpec:
    """One network function to run.

    Args:
        indexes: epoch -> its index in that epoch's table.
        writes: what it may write; ``None`` when that is not checked.
        reassembly: empty, or whether the reassembler before it is ``passive`` or ``inline``.
        return_path: path of replies that it sees as well; 0 for none.
        route: which of the paths' routes leads to it.
        live: parameters that its program reloads without a restart.
        is_plugin: whether its type was installed on the device, and so may have been removed since.
        may_drop: whether its plan allows it to drop packets; enforced for Python packages.
        code: the server's copy of the package or manifest that it runs; empty for what is installed.
        home: the server's state folder; empty if nothing outlives the process.
    """

    instance: str
    type: str
    params: Mapping[str, Any]
    path: int
    indexes: Mapping[int, int]
    writes: frozenset[Field] | None = None
    return_path: int = 0
    route: int = 0
    reassembly: str = ""
    live: frozenset[str] = frozenset()
    is_plugin: bool = False
    may_drop: bool = True
    code: str = ""
    home: str = ""

    @property
    def places(self) -> list[tuple[int, int, int, int]]:
        """Paths, epochs, routes and indexes that lead to it."""
        paths = (self.path, self.return_path) if self.return_path else (self.path,)
        return [(path, epoch, self.route, index) for path in paths for epoch, index in self.indexes.items()]

    @property
    def key(self) -> str:
        """Who shares this process: the same instance with the same settings, in whatever epoch."""
        fixed = {name: value for name, value in self.params.items() if name not in self.live}
        kind = f"{self.type}{self.reassembly}{self.code}"
        return f"{self.path} {self.instance} {kind} {json.dumps(fixed, sort_keys=True)}"


@dataclass(frozen=True, slots=True)
class Trace:
    """Packets of a path to follow."""

    path: int
    count: int
    nonce: str


@dataclass(frozen=True, slots=True)
class Stepped:
    """Times that packets get in place of the clock's: packet n of a path ``start_us + n * step_us``.

    With it two runs of one capture see equal times, so that states that hold times can be compared. Latencies mean
    nothing meanwhile. ``start_us`` must be within years of now, see ``shim``.
    """

    start_us: int
    step_us: int


@dataclass(frozen=True, slots=True)
class PlaneSpec:
    """What one device shall do; a server has no rules, a classifier no network functions.

    Args:
        rules: which path frames at the ingress take, the first that matches; ``return_rules``: those at the egress.
        stacked: the paths whose rules have ``is_stacked``; see ``matching.layers_of``.
        state_nonce: each new one asks every network function once for the digest of its state; empty for none.
        stepped: times of a proof; ``None``: the clock's.
    """

    fabric: str
    paths: tuple[PathSpec, ...]
    nfs: tuple[NfSpec, ...] = ()
    ingress: str = ""
    egress: str = ""
    rules: tuple[tuple[int, FlowMatch], ...] = ()
    return_rules: tuple[tuple[int, FlowMatch], ...] = ()
    active: dict[int, int] = field(default_factory=dict)
    addresses: tuple[ChainAddress, ...] = ()
    trace: Trace | None = None
    state_nonce: str = ""
    stepped: Stepped | None = None
    stacked: frozenset[int] = frozenset()


def parse_server_spec(spec: Mapping[str, Any]) -> PlaneSpec:
    """Return the spec of ``chains.server``.

    Raises:
        InvalidInputError: a field breaks its limit.
    """
    nfs = tuple(_nf(f"nfs[{index}]", row) for index, row in enumerate(_list("nfs", spec.get("nfs"), NFS_MAX)))
    keys = [nf.key for nf in nfs]
    if len(set(keys)) != len(keys):
        raise InvalidInputError("nfs", "must list each instance once with the same params")
    return PlaneSpec(
        fabric=interface_of("fabric", spec.get("fabric")),
        paths=_paths(spec),
        nfs=nfs,
        state_nonce=_state_nonce(spec.get("state")),
    )


def differs_only_in_views(spec: Mapping[str, Any], before: Mapping[str, Any] | None) -> bool:
    """Whether a server's spec brings new results for the views of its NFs, and nothing else."""
    return before is not None and spec != before and {**spec, "views": None} == {**before, "views": None}


def parse_classifier_spec(spec: Mapping[str, Any]) -> PlaneSpec:
    """Return the spec of ``chains.classifier``.

    Raises:
        InvalidInputError: a field breaks its limit, or ``active`` names an epoch that is not installed.
    """
    paths = _paths(spec)
    known = {(path.path, path.epoch) for path in paths}
    active = {
        whole_of(f"active.{key}", int(key) if str(key).isdigit() else key, 1, PATH_MAX): whole_of(
            f"active.{key}", value, 1, EPOCH_MAX
        )
        for key, value in object_of("active", spec.get("active", {})).items()
    }
    if missing := active.items() - known:
        raise InvalidInputError("active", f"must name installed epochs, not {sorted(missing)}")
    return PlaneSpec(
        fabric=interface_of("fabric", spec.get("fabric")),
        paths=paths,
        ingress=interface_of("ingress", spec.get("ingress")),
        egress=interface_of("egress", spec.get("egress")),
        rules=_rules("rules", spec),
        return_rules=_rules("return_rules", spec),
        active=active,
        addresses=addresses_from_json(spec.get("addresses")),
        trace=_trace(spec.get("trace")),
        stepped=_stepped(spec.get("stepped")),
        stacked=_stacked("rules", spec) | _stacked("return_rules", spec),
    )


def _paths(spec: Mapping[str, Any]) -> tuple[PathSpec, ...]:
    rows = _list("paths", spec.get("paths"), PATHS_MAX)
    paths = tuple(_path(f"paths[{index}]", row) for index, row in enumerate(rows))
    if len({(path.path, path.epoch) for path in paths}) != len(paths):
        raise InvalidInputError("paths", "must name each path and epoch once")
    return paths


def _path(at: str, value: object) -> PathSpec:
    row = object_of(at, value)
    try:
        table = operator_table_from_json(row)
    except InvalidInputError as error:
        raise InvalidInputError(f"{at}.{error.field}", error.limit) from error
    peers = {
        str(name): _mac(f"{at}.peers.{name}", mac)
        for name, mac in object_of(f"{at}.peers", row.get("peers", {})).items()
    }
    mirrors = {operator.id for operator in table.operators if operator.kind is OperatorKind.MIRROR}
    groups = {}
    for key, mac in object_of(f"{at}.groups", row.get("groups", {})).items():
        if not str(key).isdigit() or int(key) not in mirrors:
            raise InvalidInputError(f"{at}.groups.{key}", "must be the id of a mirror")
        groups[int(key)] = _mac(f"{at}.groups.{key}", mac)
    return PathSpec(
        path=whole_of(f"{at}.path", row.get("path"), 1, PATH_MAX),
        epoch=whole_of(f"{at}.epoch", row.get("epoch"), 1, EPOCH_MAX),
        chain=text_of(f"{at}.chain", row.get("chain"), 200, 1),
        table=table,
        peers=peers,
        groups=groups,
        timeout_us=whole_of(f"{at}.timeout_us", row.get("timeout_us", 200_000), 1_000, 60_000_000),
        is_checked=row.get("is_checked", True) is True,
        is_return=flag_of(f"{at}.is_return", row.get("is_return", False)),
        split=_split(f"{at}.split", row.get("split"), len(table.entries)),
        keeps_awake=flag_of(f"{at}.keeps_awake", row.get("keeps_awake", False)),
        long_frames=LongFrames(
            choice_of(f"{at}.long_frames", row.get("long_frames", "segments"), LongFrames)
        ),
        is_offloadable=flag_of(f"{at}.is_offloadable", row.get("is_offloadable", False)),
        may_reply=flag_of(f"{at}.may_reply", row.get("may_reply", False)),
        takes_pieces=flag_of(f"{at}.takes_pieces", row.get("takes_pieces", False)),
        offloads_released=flag_of(f"{at}.offloads_released", row.get("offloads_released", False)),
        table_flows=whole_of(f"{at}.table_flows", row.get("table_flows", TABLE_MIN), 1, 1 << 32),
    )


def _split(at: str, value: object, route_count: int) -> SplitSpec | None:
    if value is None and route_count == 1:
        return None
    row = object_of(at, value)
    buckets = list_of(f"{at}.buckets", row.get("buckets"), 1, BUCKETS_MAX)
    return SplitSpec(
        route_count,
        tuple(whole_of(f"{at}.buckets", route, 0, route_count - 1) for route in buckets),
        tuple(
            choice_of(f"{at}.by", word, SPLIT_BY)
            for word in list_of(f"{at}.by", row.get("by"), 1, len(SPLIT_BY))
        ),
        flag_of(f"{at}.is_remembered", row.get("is_remembered", True)),
        flag_of(f"{at}.keeps_siblings", row.get("keeps_siblings", False)) and route_count > 1,
    )


def _nf(at: str, value: object) -> NfSpec:
    row = object_of(at, value)
    writes = row.get("writes")
    return NfSpec(
        instance=text_of(f"{at}.instance", row.get("instance"), 200, 1),
        type=text_of(f"{at}.type", row.get("type"), 200, 1),
        params=object_of(f"{at}.params", row.get("params", {})),
        path=whole_of(f"{at}.path", row.get("path"), 1, PATH_MAX),
        indexes={
            whole_of(
                f"{at}.indexes.{epoch}", int(epoch) if str(epoch).isdigit() else epoch, 1, EPOCH_MAX
            ): whole_of(f"{at}.indexes.{epoch}", index, 0, 254)
            for epoch, index in object_of(f"{at}.indexes", row.get("indexes")).items()
        },
        writes=None
        if writes is None
        else frozenset(Field(choice_of(f"{at}.writes", name, Field)) for name in writes),
        reassembly=choice_of(f"{at}.reassembly", row.get("reassembly", ""), ("", "passive", "inline")),
        return_path=whole_of(f"{at}.return_path", row.get("return_path", 0), 0, PATH_MAX),
        route=whole_of(f"{at}.route", row.get("route", 0), 0, ROUTES_MAX - 1),
        is_plugin=flag_of(f"{at}.is_plugin", row.get("is_plugin", False)),
        may_drop=flag_of(f"{at}.may_drop", row.get("may_drop", True)),
        code=text_of(f"{at}.code", row.get("code", ""), 4096),
        home=text_of(f"{at}.home", row.get("home", ""), 4096),
    )


def _rules(name: str, spec: Mapping[str, Any]) -> tuple[tuple[int, FlowMatch], ...]:
    rules = []
    for index, item in enumerate(_list(name, spec.get(name), RULES_MAX)):
        row = object_of(f"{name}[{index}]", item)
        match = Settings(row.get("match", {}), f"{name}[{index}].match", MATCH_FIELDS)
        rules.append((whole_of(f"{name}[{index}].path", row.get("path"), 1, PATH_MAX), read_match(match)))
    return tuple(rules)


def _stacked(name: str, spec: Mapping[str, Any]) -> frozenset[int]:
    """Return the stacked paths of rules that ``_rules`` has accepted."""
    return frozenset(
        row["path"]
        for index, row in enumerate(spec.get(name) or ())
        if flag_of(f"{name}[{index}].is_stacked", row.get("is_stacked", False))
    )


def _trace(value: object) -> Trace | None:
    if value is None:
        return None
    row = object_of("trace", value)
    return Trace(
        path=whole_of("trace.path", row.get("path"), 1, PATH_MAX),
        count=whole_of("trace.count", row.get("count", 1), 1, 16),
        nonce=text_of("trace.nonce", row.get("nonce"), 200, 1),
    )


def _state_nonce(value: object) -> str:
    return "" if value is None else text_of("state.nonce", object_of("state", value).get("nonce"), 200, 1)


def _stepped(value: object) -> Stepped | None:
    if value is None:
        return None
    row = object_of("stepped", value)
    return Stepped(
        start_us=whole_of("stepped.start_us", row.get("start_us"), 0, 1 << 62),
        step_us=whole_of("stepped.step_us", row.get("step_us"), 1, 1_000_000_000),
    )


def _list(at: str, value: object, limit: int) -> list[Any]:
    return [] if value is None else list_of(at, value, 0, limit)


def _mac(at: str, value: object) -> bytes:
    if not isinstance(value, str) or not MAC_ADDRESS.fullmatch(value):
        raise InvalidInputError(at, "must be a MAC address, e.g. 02:00:00:00:00:01")
    return bytes.fromhex(value.replace(":", ""))
