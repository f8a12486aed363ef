"""A process with thousands of real agents, whose role ``wan.gateway`` invents measurements instead of probing.

Session, outbox, spool and ``Reporter`` are the product's. It reads calls of ``Fleet``'s methods as lines of JSON.
"""

import asyncio
import contextlib
import gc
import json
import math
import random
import resource
import sys
import time
from collections import Counter
from pathlib import Path

from websockets.asyncio.client import connect
from websockets.exceptions import WebSocketException

from apps.wan.formats.batches import BatchKind
from apps.wan.history.agent.site import HOSTS_AGAIN_S, USAGE_EVERY_S
from apps.wan.pairs.agent.links.site_pair import SAMPLE_EVERY_S, SAMPLE_INTERVALS
from nfvportal.agent import portal, roles, runner
from nfvportal.agent.connection import Connection
from nfvportal.agent.outbox import Outbox
from nfvportal.agent.path_watch import STALLED_CHECKS
from nfvportal.agent.rollback import SETTLE_S
from nfvportal.agent.runner import Agent, AgentOptions
from nfvportal.common import wire
from nfvportal.server.websocket_protocol import READ_BYTES
from tests.benchmarks.fleet.light_agents import INTERFACES, LightAgent, busiest_of, later, leases_of
from tests.scripted.gateway import ROLE, ScriptedGateway

GATEWAYS = {}
EVENTS = Counter()


class Gateway(ScriptedGateway):
    least_sample_s, hosts_due_s = SAMPLE_EVERY_S, 0.0

    def __init__(self, context):
        super().__init__(context)
        GATEWAYS[context.device] = self
        self.has_power, self.is_sampling, self.state_timer = True, False, None

    async def apply(self, spec):
        self.configure(spec)
        if not self.is_sampling:
            self.is_sampling = True
            self.sample_s = max(
                self.least_sample_s, SAMPLE_INTERVALS * self.asked[0].spec.probe.interval_ms / 1000
            )
            later(random.random() * self.sample_s, self.repeat, self.sample_s, self.measure_links)
            if self.is_branch:
                later(random.random() * USAGE_EVERY_S, self.repeat, USAGE_EVERY_S, self.measure_site)

    async def close(self):
        self.reporter.close()

    def repeat(self, period_s, sample):
        later(period_s, self.repeat, period_s, sample)
        if self.has_power:
            sample(round(time.time(), 3))

    def measure_links(self, at_s):
        for link in self.links.values():
            noise = random.random()
            link.rtt_ms, link.rx_bps = round(18 + noise, 3), int(2e5 + 4e6 * noise)
            link.tx_bps = link.rx_bps // 4
        self.sample_links(at_s, self.sample_s)

    def measure_site(self, at_s):
        """The real part measures far more often than it reports. The portal gets the same."""
        lan = self.asked[0].spec.virtual_subnets[0].prefix.rpartition(".")[0]
        self.sample_usage(at_s, USAGE_EVERY_S, *busiest_of(lan))
        if at_s < self.hosts_due_s:
            return
        self.hosts_due_s = at_s + HOSTS_AGAIN_S
        leases = leases_of(lan)
        self.sample_hosts(at_s, leases)
        self.sample(
            BatchKind.HOSTS,
            [
                {"host_mac": mac, "host_address": f"fe80::{at + 1:x}", "seen_at_s": int(at_s)}
                for at, (mac, *_) in enumerate(leases)
            ],
        )

    def report_state(self):
        """As the real role, join the changes of a moment."""

        def report():
            self.state_timer = None
            ScriptedGateway.report_state(self)

        self.state_timer = self.state_timer or later(SAMPLE_EVERY_S, report)

    def emit(self, event, **data):
        EVENTS[event] += 1
        super().emit(event, **data)

    def set_link(self, name, is_up):
        super().set_link(name, is_up)
        if self.is_branch and not is_up:
            now_s = time.time()
            bins = {"link": [name] * 220, "cut_at_s": [round(now_s - 0.15, 3)] * 220, "bytes": [5000] * 220}
            times = {"at_s": [round(now_s - 2.35 + n / 50, 3) for n in range(220)]}
            later(2.2, self.reporter.sample, times | bins)


class Uplink(portal.Portal):
    """Connects to any of the servers. To the agent it is local, so that it leaves this machine's routes alone."""

    def __init__(self, urls):
        super().__init__("unix:/")
        self.urls, self.socket, self.down_until_s = urls, None, 0.0

    async def open(self, token):
        return await connect(
            random.choice(self.urls) + portal.PATH, proxy=None, **portal._options(token, self.spread_s)
        )

    async def connect(self, token):
        while time.monotonic() < self.down_until_s:  # noqa: ASYNC110  # the end may be moved
            await asyncio.sleep(1)
        self.socket = await self.open(token)
        return portal.Opened(self.socket)

    def fail(self, duration_s):
        """Fall silent without closing the connection."""
        self.down_until_s = time.monotonic() + duration_s
        if self.socket and not self.socket.transport.is_closing():
            later(30, self.socket.transport.get_extra_info("socket").dup().close)
            self.socket.transport.abort()


class CheapConnection(Connection):
    """Sends and takes the same heartbeats without waking a task. They are most of this process's work."""

    def __init__(self, socket, *arguments):
        super().__init__(socket, *arguments)
        self.receive_other, socket.data_received = socket.data_received, self.receive
        socket.transport.max_size = READ_BYTES

    def _ping(self):
        payload = b'{"type":"ping","at_s":%.2f}' % time.time()
        if not self._socket.transport.is_closing():
            self._socket.transport.write(bytes((0x81, 0x80 | len(payload), 0, 0, 0, 0)) + payload)

    def receive(self, data):
        if data.startswith(b'{"type":"pong"', 2) and data[:2] == bytes((0x81, len(data) - 2 & 0x7F)):
            self._heard_at = time.monotonic()
            self._handle(json.loads(data[2:]))
        else:
            self.receive_other(data)


class SimulatedAgent(Agent):
    """Adds what an agent does over a network: it reports its interfaces, and confirms changes by a new connection."""

    confirming = None

    @property
    def is_connected(self):
        return self._connection is not None and self._welcomed_s < math.inf

    @property
    def is_away(self):
        return not self.is_connected or self._options.device not in GATEWAYS

    @property
    def pending_counts(self):
        return self._outbox.pending_count, len(self._spool)

    @property
    def has_late_summary(self):
        return len(self._spool) > 0 and self._spool._entries[0].added_s < time.monotonic() - 30

    def _on_welcome(self):
        super()._on_welcome()
        if self._options.device.startswith("b"):
            self._connection.reply({"type": "samples", "role": wire.INTERFACES, "columns": INTERFACES})

    def _save(self):
        super()._save()
        if self.confirming is None or self.confirming.done():
            self.confirming = asyncio.create_task(self._confirm())

    async def _confirm(self):
        await asyncio.sleep(SETTLE_S)
        with contextlib.suppress(OSError, WebSocketException):
            if self.is_connected:
                await (await self._options.portal.open(self._token())).close()


class Fleet:
    def __init__(self):
        self.agents, self.tasks, self.urls = {}, [], []

    def use_servers(self, urls):
        self.urls[:] = [url.rstrip("/").replace("http://localhost", "ws://127.0.0.1") for url in urls]

    def sample_every(self, period_s):
        """An unwatched gateway sends the same summaries from fewer samples."""
        Gateway.least_sample_s = max(period_s, SAMPLE_EVERY_S)

    def start(self, folder, tokens):
        for name, token in tokens.items():
            (file := Path(folder, f"{name}.token")).write_text(token)
            options = AgentOptions(name, file, Uplink(self.urls), Path(folder, name), (ROLE,))
            self.agents[name] = SimulatedAgent(options, random.Random(name))
            self.tasks.append(asyncio.create_task(self.agents[name].run()))
        gc.freeze()

    def start_light(self, tokens):
        capabilities = runner._capabilities(Outbox(""))
        for name, token in tokens.items():
            self.agents[name] = LightAgent(name, token, self.urls, capabilities)
            self.tasks.append(asyncio.create_task(self.agents[name].run()))
        gc.freeze()

    def away_count(self):
        return sum(agent.is_away for agent in self.agents.values())

    def status(self):
        agents = self.agents.values()
        events, summaries = map(sum, zip(*(agent.pending_counts for agent in agents), strict=True))
        return {
            "away": self.away_count(),
            "events": events,
            "summaries": summaries,
            "late_summaries": sum(agent.has_late_summary for agent in agents),
            "emitted": EVENTS,
        }

    def set_links(self, pairs, number, is_up):
        """Fail or restore a provider. The connection to the portal runs over the first."""
        wanted = set(pairs)
        for name, gateway in GATEWAYS.items():
            for pair in (each for each in gateway.pairs if each in wanted):
                if gateway.is_branch and number == 1 and not is_up:
                    self.agents[name]._options.portal.fail(STALLED_CHECKS + random.random())
                gateway.set_link(f"{pair}-wan{number}", is_up)

    def set_power(self, device, is_on):
        own = GATEWAYS[device]
        own.has_power = is_on
        self.agents[device]._options.portal.fail(0 if is_on else math.inf)
        for peer in (each for each in GATEWAYS.values() if each is not own):
            for pair in peer.pairs.keys() & own.pairs.keys():
                peer.set_hearing(pair, is_on)


async def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    gc.set_threshold(200_000, 20, 1000)
    runner.Connection, runner.KEEP_EVENTS_EVERY_S, runner.RETRY_MPTCP_EVERY_S = CheapConnection, 300, 3600
    roles.ROLES[ROLE], fleet = f"{__name__}:Gateway", Fleet()
    while line := await asyncio.to_thread(sys.stdin.readline):
        method, *arguments = json.loads(line)
        sys.stdout.write(json.dumps(getattr(fleet, method)(*arguments)) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    asyncio.run(main())
