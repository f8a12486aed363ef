"""Role ``cluster.member``: asks the cluster's member on this device how it is, and probes the paths to the others.

Spec: ``{"clusters": [CLUSTER, ...]}``, with CLUSTER = ``{"number": 3, "url": "http://10.0.0.1:2379", "access": {},
"member": "a", "address": "10.0.0.1", "port": 4803, "key": "<64 hex digits>", "peers": {"b": "10.0.0.2"}}``; ``access``
has the fields of ``Access``. A cluster that is not of etcd has its ``kind`` too, see ``ADAPTERS``, and one through
whose member writes are tried has ``"tries_writes": true``. ``"heirs": {"3": "<member id>"}`` says who shall lead a
cluster instead of a leader on this device, ``"relays": {"3": {"b": "c"}}`` that packets to member b go over member c,
see ``tunnel.py``. A cluster's ``ask_every_s``, 1 to 2, is the time between two requests to its member.
``"verify": {"3": REQUEST}`` starts the checks of ``repair_watch.py``; their results are ``repair`` in ``told``.
``"prepared": [3]`` lists the clusters with prepared relays.

Each sample is one cluster: its number, what the member told, and what is known of the path to each peer. It goes out at
once when something changed, else every ``REPORT_EVERY_S``: who is silent for longer is not known to run. ``paths`` are
the results of the UDP probes, ``checks`` those of ``peer_probe.py``, and ``detours`` is a ``DetourReport``.
"""

import asyncio
import contextlib
import logging
import secrets
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict, dataclass, fields
from functools import partial
from typing import Any, Final

from apps.cluster.agent.drivers.adapters import (
    ADAPTERS,
    answer_of,
    endpoint_ask,
    leader_move,
    news_of,
    tls_of,
    write_test,
    write_try,
)
from apps.cluster.agent.drivers.peer_ports import peer_ports
from apps.cluster.agent.drivers.values import NOT_POLLED, Access, Told
from apps.cluster.agent.probes.peer_probe import PeerProbe, Resolver
from apps.cluster.agent.relay.prepared import PreparedRelays, PreparedSpec
from apps.cluster.agent.relay.prepared_routes import Mesh
from apps.cluster.agent.relay.repair_watch import LocalMember, RepairWatch, request_of
from apps.cluster.agent.relay.tunnel import relay_lack, relay_of, relays_apply
from apps.cluster.engine.peer_checks import PortState
from apps.cluster.engine.reachability import INTERVAL_S, PathWatch, PathWord
from apps.cluster.engine.repair_results import RepairReport
from apps.cluster.engine.values import MAX_MEMBERS
from nfvportal.agent.probe_socket import ProbeSocket
from nfvportal.agent.role import RoleContext
from nfvportal.common.checks import fields_of, flag_of, list_of, number_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.probe_codec import KEY_BYTES
from nfvportal.common.probe_exchange import Start

logger = logging.getLogger(__name__)
CLUSTERS_MAX: Final = 20
PEERS_MAX: Final = 50
ASK_EVERY_S: Final = 1.0  # etcd stops for a moment to count its memory
REPORT_EVERY_S: Final = 2.0
# After a path has changed, the member's own view decides, so it is polled at every probe interval for this long.
ALERT_FOR_S: Final = 2.0
WRITE_EVERY_S: Final = 5.0
RESTORE_EVERY_S: Final = 15.0
REQUIRED: Final = ("number", "url", "access", "member", "address", "port", "key", "peers")


@dataclass(frozen=True, slots=True)
class MemberSpec:
    """One cluster with a member on this device; see the module. ``peers``: names with addresses."""

    number: int
    url: str
    access: Access
    member: str
    address: str
    port: int
    key: bytes
    peers: tuple[tuple[str, str], ...]
    kind: str = "etcd"
    tries_writes: bool = False
    ask_every_s: float = ASK_EVERY_S


def parse_member_spec(spec: Mapping[str, Any]) -> tuple[MemberSpec, ...]:
    """Return the checked spec.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    rows = fields_of("", spec, optional=("clusters", "heirs", "relays", "verify", "prepared")).get(
        "clusters", []
    )
    return tuple(
        _cluster_of(f"clusters.{index}", row)
        for index, row in enumerate(list_of("clusters", rows, 0, CLUSTERS_MAX))
    )


def _cluster_of(field: str, value: object) -> MemberSpec:
    row = fields_of(field, value, required=REQUIRED, optional=("kind", "tries_writes", "ask_every_s"))
    access = fields_of(f"{field}.access", row["access"], optional=[one.name for one in fields(Access)])
    peers = object_of(f"{field}.peers", row["peers"])
    if len(peers) > PEERS_MAX:
        raise InvalidInputError(f"{field}.peers", f"must be at most {PEERS_MAX} members")
    kind = text_of(f"{field}.kind", row.get("kind", "etcd"), 20)
    if kind not in ADAPTERS:
        raise InvalidInputError(f"{field}.kind", f"must be one of {', '.join(ADAPTERS)}")
    try:
        key = bytes.fromhex(text_of(f"{field}.key", row["key"], 2 * KEY_BYTES, 2 * KEY_BYTES))
    except ValueError as error:
        raise InvalidInputError(f"{field}.key", f"must be {2 * KEY_BYTES} hexadecimal digits") from error
    return MemberSpec(
        whole_of(f"{field}.number", row["number"], 1, 2**63 - 1),
        text_of(f"{field}.url", row["url"], 500, 8),
        Access(**{name: text_of(f"{field}.access.{name}", text, 100_000) for name, text in access.items()}),
        text_of(f"{field}.member", row["member"], 150),
        text_of(f"{field}.address", row["address"], 255),
        whole_of(f"{field}.port", row["port"], 1, 65_535),
        key,
        tuple(
            (str(name), text_of(f"{field}.peers.{name}", address, 255, 1)) for name, address in peers.items()
        ),
        kind,
        flag_of(f"{field}.tries_writes", row.get("tries_writes", False)),
        number_of(f"{field}.ask_every_s", row.get("ask_every_s", ASK_EVERY_S), ASK_EVERY_S, REPORT_EVERY_S),
    )


def _prepared_spec(spec: MemberSpec) -> PreparedSpec:
    relay = relay_of(spec.number, spec.address, dict(spec.peers), {})
    names = {address: name for name, address in (*spec.peers, (spec.member, spec.address))}
    if not len(spec.peers) + 1 == len(names) <= MAX_MEMBERS:
        raise InvalidInputError("prepared", f"needs at most {MAX_MEMBERS} members, with different addresses")
    return PreparedSpec(Mesh(spec.number, relay.own, tuple(sorted(names))), names, spec.key)


class Member:
    """The role; see nfvportal.agent.role.Role."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._watches: dict[MemberSpec, _Watch] = {}
        self._prepared = PreparedRelays(context)
        self._restoring: asyncio.Task[None] | None = None

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Watch the clusters of the spec; those that it does not change go on undisturbed.

        Raises:
            InvalidInputError: a field breaks its limit, or a leader here did not hand over to its heir.
        """
        wanted = parse_member_spec(spec)
        for old in [known for known in self._watches if known not in wanted]:
            await self._watches.pop(old).close()
        for new in wanted:
            if new not in self._watches:
                self._watches[new] = _Watch(new, self._context, self._prepared)
        numbers = list_of("prepared", spec.get("prepared", []), 0, CLUSTERS_MAX)
        await self._prepare({one.number: _prepared_spec(one) for one in wanted if one.number in numbers})
        heirs = object_of("heirs", spec.get("heirs", {}))
        for watch in self._watches.values():
            watch.verify(object_of("verify", spec.get("verify", {})))
            await watch.hand_over(heirs)
        relays = object_of("relays", spec.get("relays", {}))
        wishes = [
            relay_of(one.number, one.address, dict(one.peers), object_of("relays", relays[str(one.number)]))
            for one in wanted
            if str(one.number) in relays
        ]
        await asyncio.to_thread(relays_apply, {wish.name: wish for wish in wishes})

    async def _prepare(self, wanted: Mapping[int, PreparedSpec]) -> None:
        async def restore() -> None:
            while wanted:
                await asyncio.sleep(RESTORE_EVERY_S)
                await asyncio.to_thread(self._prepared.apply, wanted)

        if self._restoring:
            self._restoring.cancel()
        await asyncio.to_thread(self._prepared.apply, wanted)
        self._restoring = asyncio.create_task(restore())

    def snapshot(self) -> Mapping[str, object]:
        """Return which members are watched; how they are comes with samples."""
        return {"clusters": [{"number": spec.number, "member": spec.member} for spec in self._watches]}

    async def withdraw(self) -> None:
        """End all relays, also those of an earlier life."""
        await self._prepare({})
        await asyncio.to_thread(relays_apply, {})

    async def close(self) -> None:
        """Stop watching; relays go on."""
        if self._restoring:
            self._restoring.cancel()
        await asyncio.to_thread(self._prepared.close)
        for watch in self._watches.values():
            await watch.close()
        self._watches.clear()


class _Watch:
    """Watches one cluster from its member on this device."""

    def __init__(self, spec: MemberSpec, context: RoleContext, prepared: PreparedRelays) -> None:
        self._spec = spec
        self._context = context
        self._prepared = prepared
        self._ports: dict[str, int] = {}
        self._told: Told = NOT_POLLED
        self._own = Resolver(spec.address)
        self._peers = {name: PeerProbe(address) for name, address in spec.peers}
        self._paths: dict[str, PathWatch] = {}
        self._sockets: dict[str, ProbeSocket] = {}
        self._ends: dict[str, _Path] = {}
        self._cut: set[str] = set()
        self._path_changed = asyncio.Event()
        self._path_changed_s = self._polled_s = 0.0
        self._next_probe_s = time.monotonic()
        self._reported: object = None
        self._reported_s = 0.0
        self._tls = tls_of(spec.kind, spec.access)
        self._refusal = ""
        self._repair: RepairWatch | None = None
        self._relay_lack = relay_lack()
        works = (self._ask, self._probe, *((self._write,) if spec.tries_writes else ()))
        self._tasks = [asyncio.create_task(self._repeat(work)) for work in works]

    async def close(self) -> None:
        """End the tasks and close the sockets."""
        self.verify({})
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for opened in self._sockets.values():
            opened.close()
        for peer in self._peers.values():
            peer.close()
        self._own.close()

    def verify(self, requests: Mapping[str, Any]) -> None:
        """Start, continue or end the verification of a repair."""
        spec = self._spec
        request = request_of(requests[str(spec.number)]) if str(spec.number) in requests else None
        if self._repair and self._repair.request != request:
            self._repair.close()
            self._repair = None
        if request and not self._repair:
            write = partial(write_test, spec.kind, spec.url, spec.access, self._tls)
            member = LocalMember(
                spec.number,
                spec.address,
                dict(spec.peers),
                lambda: self._ports,
                write if ADAPTERS[spec.kind].write else None,
            )
            self._repair = RepairWatch(request, member)

    async def hand_over(self, heirs: Mapping[str, Any]) -> None:
        """Let the heir lead if the member here does; see ``Member.apply``."""
        heir = heirs.get(str(self._spec.number))
        if heir is None:
            return
        spec = self._spec
        told = await asyncio.to_thread(endpoint_ask, spec.kind, spec.url, spec.access, self._tls)
        answer = answer_of(spec.kind, spec.url, told)
        if isinstance(answer, str):
            return
        if answer.member_id != (heir if ADAPTERS[spec.kind].moves_at_successor else answer.leader_id):
            return  # the agent of the member that must be asked has this request too
        if why := await asyncio.to_thread(
            leader_move, spec.kind, spec.url, spec.access, self._tls, str(heir)
        ):
            raise InvalidInputError("heirs", f"leadership was not fully transferred: {why}")

    async def _repeat(self, work: Callable[[], Awaitable[None]]) -> None:
        """Do one thing again and again; a failure costs one round."""
        while True:
            try:
                await work()
            except Exception:
                logger.exception("monitoring of %s failed", self._spec.member)
                await asyncio.sleep(REPORT_EVERY_S)

    async def _ask(self) -> None:
        """Ask the member, in a thread: it may take its time."""
        spec = self._spec
        told = await asyncio.to_thread(endpoint_ask, spec.kind, spec.url, spec.access, self._tls)
        self._told = told if isinstance(told, str) else {**told, "write": self._refusal}
        self._polled_s = time.monotonic()
        self._ports_learn()
        self._receive()
        self._report()
        self._path_changed.clear()
        is_alert = self._polled_s - self._path_changed_s < ALERT_FOR_S
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(INTERVAL_S if is_alert else spec.ask_every_s):
                await self._path_changed.wait()

    def _ports_learn(self) -> None:
        """Take the peer ports from the member's response. They stay known while it is down."""
        spec = self._spec
        answer = answer_of(spec.kind, spec.url, self._told)
        if isinstance(answer, str):
            return
        self._ports = self._ports | peer_ports(ADAPTERS[spec.kind], spec.url, answer, self._peers)
        self._prepared.ports[spec.number] = self._ports
        for name in self._ports.keys() & self._peers.keys():
            self._peers[name].port_set(self._ports[name], self._ports.get(""))

    async def _write(self) -> None:
        """Try a write, beside all else: one that hangs holds up no news."""
        spec = self._spec
        self._refusal = await asyncio.to_thread(
            write_try, spec.kind, spec.url, spec.access, self._tls, self._told
        )
        await asyncio.sleep(ASK_EVERY_S if self._refusal else WRITE_EVERY_S)

    async def _probe(self) -> None:
        """Exchange probes. They are read only when it is time to send: the kernel notes when each arrived."""
        now_s = time.monotonic()
        self._sockets_open()
        self._receive()
        for name, opened in self._sockets.items():
            opened.send(self._paths[name].send(time.monotonic()))
        self._report()
        self._next_probe_s = max(self._next_probe_s + INTERVAL_S, now_s)
        await asyncio.sleep(self._next_probe_s - time.monotonic())

    def _receive(self) -> None:
        for name, opened in self._sockets.items():
            for at_s, data in opened.drain():
                self._paths[name].receive(at_s, data)

    def _sockets_open(self) -> None:
        """Open sockets to peers whose address is new. Without a socket, a path is unknown."""
        spec = self._spec
        for name, peer in self._peers.items():
            ends = _Path("", self._own.address, peer.resolver.address)
            if not ends.local or not ends.peer or ends == self._ends.get(name):
                continue
            with contextlib.suppress(InvalidInputError, OSError):
                opened = ProbeSocket(ends, spec.port)
                if name in self._sockets:
                    self._sockets[name].close()
                self._sockets[name], self._ends[name] = opened, ends
                start = Start(time.time_ns(), secrets.randbits(60), secrets.randbits(16))
                self._paths[name] = PathWatch(spec.key, spec.member, name, start, time.monotonic())

    def _changes_check(self, words: Mapping[str, PathWord | None], now_s: float) -> None:
        """Probe the peer port and poll the member at once when UDP probes stop or resume."""
        cut = {name for name, word in words.items() if word and word.is_cut}
        for name in cut ^ self._cut:
            self._peers[name].restart()
            self._path_changed_s = now_s
            self._path_changed.set()
        self._cut = cut

    def _report(self) -> None:
        """Send what is known, at once when it is news."""
        now_s = time.monotonic()
        words = {name: path.word(now_s) for name, path in self._paths.items()}
        self._changes_check(words, now_s)
        checks = {name: peer.check for name, peer in self._peers.items()}
        is_pending = any(check.tcp is PortState.PENDING for check in checks.values())
        # A port that is open responds before the next report, and lost UDP probes are then no outage.
        if self._told == NOT_POLLED or (is_pending and now_s - self._path_changed_s < INTERVAL_S * 0.9):
            return
        repair = self._repair.report if self._repair else RepairReport()
        detours = self._prepared.report(self._spec.number)
        news = (
            repair,
            detours,
            news_of(self._spec.kind, self._spec.url, self._told),
            {name: word and (word.heard, word.hears_us) for name, word in words.items()},
            checks,
        )
        if news == self._reported and now_s - self._reported_s < REPORT_EVERY_S:
            return
        self._reported, self._reported_s = news, now_s
        paths = {name: _columns(word) for name, word in words.items() if word is not None}
        told = self._told if isinstance(self._told, str) else {**self._told, "age_s": now_s - self._polled_s}
        if not isinstance(told, str):
            self._relay_lack = self._relay_lack and relay_lack()
            told = {**told, "repair": asdict(repair) | {"cannot_relay": self._relay_lack}}
        self._context.sample(
            {
                "at_s": [time.time()],
                "cluster": [self._spec.number],
                "url": [self._spec.url],
                "told": [told],
                "paths": [paths],
                "checks": [{name: asdict(check) for name, check in checks.items()}],
                "detours": [asdict(detours)],
            }
        )


@dataclass(frozen=True, slots=True)
class _Path:
    """See ``ProbePath``."""

    interface: str
    local: str
    peer: str


def _columns(word: PathWord) -> tuple[str, bool | None, float | None]:
    return word.heard.value, word.hears_us, word.rtt_ms
