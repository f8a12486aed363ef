"""Branches at rest that cost less than real agents, so that ten thousand leave the cores to the portal.

They send what ``gateways.Gateway`` sends while nothing fails, and pace, acknowledge and reconnect as the agent does.
They behave as if they had run for hours: they send no fast samples, and report their hosts at a random time of each
hour. They ignore leases.
"""

import asyncio
import contextlib
import json
import random
import secrets
import struct
import time
from itertools import islice
from types import SimpleNamespace
from urllib.parse import urlsplit

from apps.wan.formats.batches import BatchKind, typed
from apps.wan.history.agent.links import minute_of, minute_summary
from apps.wan.history.agent.reporter import SPREAD_S
from apps.wan.history.agent.site import HOSTS_AGAIN_S, SPARING_USAGE_EVERY_S, USAGE_EVERY_S
from apps.wan.shared.agent.rows import batches_of
from nfvportal import __version__
from nfvportal.agent import portal, runner
from nfvportal.agent.backoff import Backoff
from nfvportal.agent.connection import MAX_SPREAD_S, SILENT_BEATS, WELCOME_WITHIN_S
from nfvportal.agent.spool import WINDOW
from nfvportal.common import wire
from nfvportal.common.parts import UNCHANGED, spec_digest
from tests.scripted.gateway import ROLE, ScriptedGateway

HOST_COUNT = 50
DESTINATIONS = [f"198.18.{100 + number // 100}.{100 + number % 100}" for number in range(300)]
INTERFACES = {
    "name": ["wan1", "wan2"],
    "mac": ["02:00:00:00:00:01"] * 2,
    "addresses": [["192.168.1.2/24"], ["192.168.2.2/24"]],
}
SAMPLE = {"at_s": 0, "interval_s": 60, "rtt_ms": 18.512, "jitter_ms": 0.5, "loss_ratio": 0.0}
RATES = {"rx_bps": 2_145_678, "tx_bps": 536_419, "peer_rx_bps": 536_419}
MINUTE = minute_summary([{**SAMPLE, **RATES, "link": ""}])
REQUEST = (
    "GET /ws/agent/ HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    f"Sec-WebSocket-Key: {'A' * 22}==\r\nSec-WebSocket-Version: 13\r\n{wire.WAITS_HEADER}: 1\r\n"
    "Authorization: Bearer {}\r\n\r\n"
)
TEXT, CLOSE = 0x81, 0x88


def later(delay_s, function, *arguments):
    return asyncio.get_running_loop().call_later(delay_s, function, *arguments)


def hosts_of(lan):
    return [f"{lan}.{130 + number}" for number in range(HOST_COUNT)]


def busiest_of(lan):
    """Return the hosts and the destinations of a report of usage."""
    return [
        [[each, random.getrandbits(22), random.getrandbits(18)] for each in addresses]
        for addresses in (hosts_of(lan), random.sample(DESTINATIONS, 50))
    ]


def leases_of(lan):
    return [[f"02:00:00:00:01:{at:02x}", host, f"desk-{at}", 40_000] for at, host in enumerate(hosts_of(lan))]


def batch(kind, rows):
    return typed(kind, batches_of(rows)[0])


class Socket(asyncio.Protocol):
    """The client's end of a websocket, with a mask of zeros. ``closed`` gets the close code."""

    def __init__(self, agent):
        self.agent, self.buffer, self.code = agent, b"", 0
        self.opened, self.closed = asyncio.Event(), asyncio.get_running_loop().create_future()

    def connection_made(self, transport):
        self.transport, transport.max_size = transport, 16_384
        transport.write(REQUEST.format(self.agent.token).encode())

    def connection_lost(self, _):
        self.opened.set()
        if not self.closed.done():
            self.closed.set_result(self.code)

    def send(self, text):
        size = len(text)
        head = struct.pack("!BB", TEXT, 0x80 | size) if size < 126 else struct.pack("!BBH", TEXT, 0xFE, size)
        if not self.transport.is_closing():
            self.transport.write(head + bytes(4) + text.encode())

    def data_received(self, data):
        self.buffer += data
        if not self.opened.is_set():
            head, end, rest = self.buffer.partition(b"\r\n\r\n")
            if not end:
                return
            if not head.startswith(b"HTTP/1.1 101"):
                self.transport.abort()
                return
            self.buffer = rest
            self.opened.set()
            self.agent.greet(self)
        while len(self.buffer) >= 2:
            kind, size, start = self.buffer[0], self.buffer[1], 2
            if size == 126:
                size, start = int.from_bytes(self.buffer[2:4]), 4
            if len(self.buffer) < start + size:
                return
            payload, self.buffer = self.buffer[start : start + size], self.buffer[start + size :]
            if kind == CLOSE:
                self.code = int.from_bytes(payload[:2])
                self.transport.close()
            else:
                self.agent.take(json.loads(payload))


class LightAgent:
    """One branch. ``events`` and ``summaries`` hold what is not acknowledged, by ID."""

    def __init__(self, name, token, urls, capabilities):
        self.name, self.token, self.urls, self.capabilities = name, token, urls, capabilities
        self.boot_id, self.socket, self.timer = secrets.token_hex(8), None, None
        self.events, self.summaries = {}, {}
        self.event_id = self.acknowledged_id = self.summary_id = self.sent_id = 0
        self.digests, self.state, self.links, self.lan = {}, None, [], ""
        self.welcomed_s = self.heard_s = self.spread_s = self.slow_heartbeat_s = self.waited_s = 0.0
        self.is_resumed = self.is_portal_overloaded = False
        self.usage_due_s = time.time() + random.uniform(0, SPARING_USAGE_EVERY_S)
        self.hosts_due_s = time.time() + random.uniform(0, HOSTS_AGAIN_S)

    @property
    def is_away(self):
        return not (self.welcomed_s and self.state)

    @property
    def pending_counts(self):
        return len(self.events), len(self.summaries)

    @property
    def has_late_summary(self):
        return any(added_s < time.monotonic() - 30 for added_s, _ in islice(self.summaries.values(), 1))

    async def run(self):
        lost = Backoff(random, cap_s=runner.RECONNECT_CAP_S)
        busy = Backoff(random, first_s=runner.BUSY_FIRST_S, cap_s=runner.BUSY_CAP_S)
        while True:
            code = 0
            with contextlib.suppress(OSError):
                code = await self.converse()
            if self.welcomed_s and time.monotonic() - self.welcomed_s > runner.RECONNECT_CAP_S:
                lost.reset()
                busy.reset()
            self.welcomed_s = 0.0
            backoff = busy if code == wire.TRY_AGAIN_CLOSE else lost
            await asyncio.sleep(backoff.next_s() + random.uniform(0, self.spread_s))

    async def converse(self):
        url, socket = urlsplit(random.choice(self.urls)), Socket(self)
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(portal.OPEN_TIMEOUT_S + 2 * self.spread_s):
                await loop.create_connection(lambda: socket, url.hostname, url.port)
                await socket.opened.wait()
            return await socket.closed
        finally:
            if self.timer:
                self.timer.cancel()
            if hasattr(socket, "transport"):
                socket.transport.abort()

    def send(self, **frame):
        self.socket.send(wire.encode(frame))

    def greet(self, socket):
        self.socket, self.is_resumed, self.is_portal_overloaded, self.slow_heartbeat_s = (
            socket,
            False,
            False,
            0,
        )
        resume = {wire.RESUME: {"digests": self.digests, "event_id": self.acknowledged_id}}
        self.send(
            type="hello", protocol=wire.PROTOCOL, device=self.name, version=__version__, roles=[ROLE],
            capabilities=self.capabilities | resume, boot_id=self.boot_id, held=list(self.digests), at_s=time.time(),
        )  # fmt: skip
        self.timer = later(WELCOME_WITHIN_S, socket.transport.abort)

    def take(self, frame):
        self.heard_s = time.monotonic()
        match frame["type"]:
            case "pong":
                self.is_portal_overloaded = frame.get("is_overloaded", False)
                self.slow_heartbeat_s = frame.get("heartbeat_s", 0.0)
                self.send_summaries()
            case "summary_ack":
                self.summaries.pop(frame["id"], None)
                self.send_summaries()
            case "ack":
                self.events.pop(frame["id"], None)
                self.acknowledged_id = max(self.acknowledged_id, frame["id"])
            case "ping" if self.welcomed_s:
                self.send(type="pong", at_s=frame["at_s"])
            case "ping":
                self.timer.cancel()
                self.timer = later(WELCOME_WITHIN_S, self.socket.transport.abort)
            case "resumed":
                self.is_resumed = True
            case "welcome":
                self.welcome(frame)
            case "desired":
                self.apply(frame["spec"])
                self.send(type="applied", role=ROLE, revision=frame["revision"], ok=True, error=None)
            case "desired_patch":
                assert frame["patch"] == UNCHANGED
                self.send(type="applied", role=ROLE, revision=frame["revision"], ok=True, error=None)

    def welcome(self, frame):
        self.welcomed_s, self.sent_id, self.waited_s = self.heard_s, 0, 0.0
        self.is_portal_overloaded = frame.get("is_overloaded", False)
        self.spread_s = min(frame["spread_s"], MAX_SPREAD_S)
        self.timer.cancel()
        self.timer = later(frame["heartbeat_s"], self.beat, frame["heartbeat_s"])
        self.send(type="samples", role=wire.INTERFACES, columns=INTERFACES)
        if self.state and (self.events or not self.is_resumed):
            self.report_state()
        self.send_summaries()

    def beat(self, heartbeat_s):
        self.timer = later(heartbeat_s, self.beat, heartbeat_s)
        self.waited_s += heartbeat_s
        period_s = max(heartbeat_s, self.slow_heartbeat_s)
        if time.monotonic() - self.heard_s > SILENT_BEATS * period_s:
            self.socket.transport.abort()
        elif self.waited_s >= period_s:
            self.waited_s = 0.0
            self.socket.send(f'{{"type":"ping","at_s":{time.time():.2f}}}')

    def apply(self, spec):
        unused = SimpleNamespace(configure=lambda *_: None)
        gateway = ScriptedGateway(SimpleNamespace(device=self.name), lambda _: unused)
        gateway.configure(spec)
        is_first, self.state, self.digests = not self.state, gateway.snapshot(), {ROLE: spec_digest(spec)}
        self.links = list(gateway.links)
        self.lan = gateway.asked[0].spec.virtual_subnets[0].prefix.rpartition(".")[0]
        if is_first:
            self.report_state()
            later(60 - time.time() % 60 + random.uniform(1, SPREAD_S), self.each_minute)

    def report_state(self):
        """A state replaces its predecessor."""
        self.event_id += 1
        self.events = {self.event_id: self.state}
        self.send(
            type="event", id=self.event_id, boot_id=self.boot_id, role=ROLE, event=f"{ROLE}.state",
            at_s=time.time(), data=self.state,
        )  # fmt: skip

    def each_minute(self):
        later(60, self.each_minute)
        at_s = round(time.time(), 3)
        since_s = minute_of(at_s) - 60
        load = {"since_s": since_s, "cpu_percent": 12, "memory_percent": 34, "queue_drop_count": None}
        batches = [
            batch(
                BatchKind.LINK_MINUTES, [MINUTE | {"link": each, "since_s": since_s} for each in self.links]
            ),
            batch(BatchKind.LOAD, [load]),
        ]
        if at_s >= self.usage_due_s:
            every_s = SPARING_USAGE_EVERY_S if self.slow_heartbeat_s else USAGE_EVERY_S
            self.usage_due_s += every_s
            hosts, destinations = busiest_of(self.lan)
            usage = {"at_s": at_s, "interval_s": every_s, "hosts": hosts, "destinations": destinations}
            batches.append(batch(BatchKind.USAGE, [usage]))
        self.keep(batches)
        if at_s >= self.hosts_due_s:
            self.hosts_due_s += HOSTS_AGAIN_S
            later(random.uniform(0, 60), self.report_hosts)

    def report_hosts(self):
        at_s, leases = int(time.time()), leases_of(self.lan)
        self.keep([batch(BatchKind.LEASES, [{"at_s": at_s, "leases": leases}])])
        for addresses in (hosts_of(self.lan), [f"fe80::{at + 1:x}" for at in range(HOST_COUNT)]):
            rows = [
                {"host_mac": mac, "host_address": address, "seen_at_s": at_s}
                for (mac, *_), address in zip(leases, addresses, strict=True)
            ]
            self.keep([batch(BatchKind.HOSTS, rows)])

    def keep(self, batches):
        self.summary_id += 1
        frame = {"type": "summary", "id": self.summary_id, "boot_id": self.boot_id, "role": ROLE}
        self.summaries[self.summary_id] = time.monotonic(), wire.encode(frame | {"batches": batches})
        self.send_summaries()

    def send_summaries(self):
        if self.summaries and self.welcomed_s and not self.is_portal_overloaded:
            for number, (_, text) in islice(self.summaries.items(), WINDOW):
                if number > self.sent_id:
                    self.sent_id = number
                    self.socket.send(text)
