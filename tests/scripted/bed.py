"""The bed itself: an operator, the agents, and the two verbs ``settle`` and ``advance``."""

import time
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import patch

from django.core.cache import cache

from apps.wan.history.agent import load
from nfvportal.common import wire
from nfvportal.portal.fleet import sessions
from nfvportal.portal.inventory import agent_messages
from nfvportal.server.check import Browser
from tests.bed.client import Operator
from tests.scripted.agent import ScriptedAgent
from tests.scripted.clock import stopped_clock
from tests.scripted.workers import held_workers
from tests.support.people import session_client

STEP_S = 5
WAIT_S = 1800
MAX_ROUNDS = 200
HEADQUARTERS_LAN = "10.20.0.0/24"


class _Browser(Browser):
    """Sends its requests to Django's test client, and lets the portal finish what each change began."""

    def __init__(self, bed):
        self._bed, self.client = bed, session_client("admin")

    def request(self, method, path, body=None, content_type="", etag=""):
        self._bed.clock.tick()
        headers = {"If-Match": etag} if etag else {}
        response = self.client.generic(method, path, body or b"", content_type, headers=headers)
        if method != "GET":
            self._bed.settle()
        return (
            response.status_code,
            {name.lower(): value for name, value in response.items()},
            response.content,
        )


class _Operator(Operator):
    def __init__(self, bed):
        self._bed, self.browser = bed, _Browser(bed)

    def wait(self, condition, what, step_s=STEP_S):
        """Advance the clock until something is true."""
        end_s = time.time() + WAIT_S
        while not (value := condition()):
            assert time.time() < end_s, f"not within {WAIT_S} s of the bed's time: {what}"
            self._bed.advance(step_s, step_s)
        return value


class ScriptedBed:
    """Nothing happens unless the operator changes something, or the test calls ``settle`` or ``advance``."""

    def __init__(self, clock, workers, folder):
        self.clock, self._workers, self._folder = clock, workers, folder
        self.agents, self._messages = {}, []
        self.operator = _Operator(self)
        self._is_portal_up, self._cut_off = True, set()

    def settle(self):
        """Let workers and agents do all that needs no time."""
        for _ in range(MAX_ROUNDS):
            has_worked = self._is_portal_up and self._workers.work()
            messages, self._messages = self._messages, []
            for connection in self._connections():
                for message in messages:
                    if connection.device.pk in message["devices"]:
                        connection.deliver(message)
            self.clock.tick()
            exchanged = [agent.exchange() for agent in self.agents.values()]
            if not (has_worked or messages or any(exchanged)):
                return
        raise AssertionError("the portal does not come to rest")

    def advance(self, seconds, step_s=STEP_S):
        """Let time pass. In each step, gateways take one sample, and a periodic task runs at most once."""
        self.settle()
        end_s = self.clock.now_s + seconds
        while (since_s := self.clock.now_s) < end_s:
            self.clock.move_to(min(end_s, (since_s // step_s + 1) * step_s))
            for gateway in self._gateways():
                gateway.step(since_s)
            if self._is_portal_up:
                sessions.sessions_seen({each.id: each.device.pk for each in self._connections()})
                self._workers.schedule(since_s)
            self.settle()

    def moment(self, after_s=0):
        """Return a time of the clock as REST takes it."""
        return datetime.fromtimestamp(self.clock.now_s + after_s, UTC).isoformat()

    async def group_send(self, group, message):
        """As the channel layer, take a message for agents."""
        self._messages.append(message)

    def _connections(self):
        return [agent.connection for agent in self.agents.values() if agent.connection]

    def _gateways(self):
        return [agent.gateway for agent in self.agents.values() if agent.gateway]

    # Devices

    def enrol(self, name, **attributes):
        """Give a device an agent with these attributes."""
        token = self.operator.new_token(self.operator.device_id(name))
        agent = self.agents[name] = ScriptedAgent(name, token, self._folder / name)
        vars(agent).update(attributes)
        agent.connect()
        self.settle()
        return agent

    def add_company(self, *branches, **attributes):
        """Add and enrol ``hq`` and branches, each with the lines ``wan1`` and ``wan2`` and every default.

        The first branch has the LAN 10.11.1.0/24, the second 10.12.1.0/24, and so on.
        """
        self.operator.add_site(name="hq")
        self.operator.call("inventory/interfaces", device="hq-gw", name="wan1", addresses=["203.0.113.2/30"])
        self.enrol("hq-gw", **attributes)
        for number, site in enumerate(branches, 11):
            self.operator.add_site(
                name=site,
                headquarters="hq-gw",
                remote_networks=HEADQUARTERS_LAN,
                interface="lan0",
                address=f"10.{number}.1.1/24",
                internet_links="wan1 50, wan2 20",
                internet_end="wan1",
            )
            self.enrol(f"{site}-gw", **attributes).report(
                wire.INTERFACES,
                name=["wan1", "wan2"],
                mac=["02:00:00:00:00:01", "02:00:00:00:00:02"],
                addresses=[["192.168.1.2/24"], ["192.168.2.2/24"]],
            )
        self.operator.wait_up()

    # Faults

    @contextmanager
    def link_down(self, link):
        """Fail one of a branch's lines."""

        def report(is_up):
            for gateway in self._gateways():
                if link in gateway.links:
                    gateway.set_link(link, is_up)
            self.settle()

        report(False)
        yield
        report(True)

    @contextmanager
    def cut_off(self, site):
        """Fail all lines of a branch, which thereby loses the portal too."""
        agent = self.agents[f"{site}-gw"]

        def report(is_heard):
            for gateway in self._gateways():
                for pair in gateway.pairs.keys() & agent.gateway.pairs.keys():
                    gateway.set_hearing(pair, is_heard)
            self.settle()

        agent.disconnect()
        self._cut_off.add(agent.name)
        report(False)
        yield
        self._cut_off.remove(agent.name)
        agent.connect()
        report(True)

    def stop_portal(self):
        """The portal does not notice that its agents go."""
        for agent in self.agents.values():
            agent.connection = None
        self._is_portal_up = False

    def start_portal(self):
        self._is_portal_up = True
        for name in sorted(self.agents.keys() - self._cut_off):
            self.agents[name].connect()
        self.settle()


@contextmanager
def scripted_bed(folder):
    """Yield an empty bed. The test needs ``transactional_db``."""
    cache.clear()
    with ExitStack() as stack:
        clock = stack.enter_context(stopped_clock())
        bed = ScriptedBed(clock, stack.enter_context(held_workers(clock)), folder)
        layer = SimpleNamespace(group_send=bed.group_send)
        stack.enter_context(patch.object(agent_messages, "get_channel_layer", lambda: layer))
        # A quarter of the gateways' CPU is busy, whatever this machine does.
        stack.enter_context(patch.object(load, "_cpu_ticks", lambda: (3 * clock.now_s, 4 * clock.now_s)))
        stack.callback(cache.clear)
        yield bed
