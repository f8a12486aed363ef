"""One portal on two servers, and what a test asks of it."""

import contextlib
import http.client
from collections import Counter
from datetime import UTC, datetime

import psycopg2
import redis
from celery import Celery
from prometheus_client.parser import text_string_to_metric_families

from nfvportal.portal.runtime.scheduler import LEASE_KEY
from tests.bed.client import Operator
from tests.bed.portal import PATIENCE
from tests.bed.processes import Processes, log_ends
from tests.support.commands import Commands
from tests.support.journal import journal_of
from tests.support.receivers import Listener
from tests.support.waiting import wait_until
from tests.system.two_servers import network
from tests.system.two_servers.network import CORE, DATABASE_URL, PORT, URL, VALKEY_URL, Server


class TwoServers:
    """Only one server runs when the agents connect, so a test knows which one serves them: ``busy``."""

    def __init__(self, processes: Processes, listener: Listener) -> None:
        self.processes = processes
        self.listener = listener
        environment = network.shared_environment()
        self.servers = {name: Server(name, processes, environment) for name in ("server-a", "server-b")}
        self.busy = self.servers["server-a"]
        self.agents = processes.folder / "lab" / "agents"
        self._environment = environment

    def start(self) -> None:
        network.shared_start(self.processes, self.servers.values(), self.listener.server.server_port)
        self.valkey = self.processes.enter_context(redis.Redis.from_url(VALKEY_URL))
        assert self.busy.start(), self.busy.portal.output()
        topology = network.topology_write(self.processes.folder)
        commands = Commands(
            self._environment | {"NFV_STATE_DIR": str(self.agents.parent), "LAB_TOPOLOGY": topology}
        )
        with contextlib.ExitStack() as stack:
            stack.callback(commands.end)
            for arguments in (("seed", "--demo"), ("shell", "--command", PATIENCE)):
                done = commands.run(*arguments)
                assert done.returncode == 0, done.stdout + done.stderr
        self.lab = network.lab_start(self.processes, topology, self.agents)
        # One login, on the first server, serves all tests.
        self.operator = Operator(URL, self.busy.portal.password)
        recipient = {
            "name": "noc", "address": network.WEBHOOK_URL, "secret": "s" * 16, "severity": "warning", "delay_s": 0,
            "kinds": ["wan.link_down"],
        }  # fmt: skip
        self.recipient = self.operator.post("notifications/recipients/", recipient, status=201)["id"]
        self.wait_agents(since=datetime.fromtimestamp(0, UTC))

    def other(self, server: Server) -> Server:
        (found,) = set(self.servers.values()) - {server}
        return found

    def arrange(self, name: str) -> tuple[Server, Server]:
        """Run both servers, with all agents and the active scheduler on the named one; return it and the other."""
        wanted, other = self.servers[name], self.other(self.servers[name])
        if self.busy is not wanted:
            self._ensure(wanted)
            self.wait_agents(since=self.kill(other, silently=False))
        wait_until(lambda: self.scheduler() == name, f"the scheduler of {name} is active")
        self._ensure(other)
        return wanted, other

    def _ensure(self, server: Server) -> None:
        assert server.portal.is_running or server.start(), server.portal.output()

    def kill(self, server: Server, *, silently: bool) -> datetime:
        """Kill a server; return a time after its last write."""
        server.kill(silently=silently)
        self.busy = self.other(server)
        return datetime.now(UTC)

    def scheduler(self) -> str:
        return (self.valkey.get(LEASE_KEY) or b"").decode().partition(" ")[0]

    def wait_agents(self, *, since: datetime) -> None:
        """Wait until a server has heard every agent after a moment."""
        late = (
            "SELECT name FROM inventory_device "
            "WHERE roles <> '[]' AND (status = 'online' AND last_seen_at > %s) IS NOT TRUE"
        )
        wait_until(lambda: not self.query(late, since), "all agents are connected", every_s=0.2)

    def query(self, statement, *values):
        return self.busy.portal.ask(statement, *values)

    @contextlib.contextmanager
    def locked(self, statement, *values):
        """Hold a lock during the block; yields a function that returns whether a server waits for it."""
        with contextlib.closing(psycopg2.connect(DATABASE_URL)) as connection, connection.cursor() as cursor:
            cursor.execute(statement, values)
            waiting = (
                "SELECT 1 FROM pg_stat_activity WHERE client_addr = %s AND %s = ANY(pg_blocking_pids(pid))"
            )
            yield lambda server: bool(self.query(waiting, server.address, connection.get_backend_pid()))

    def consume(self, server: Server, queue: str, *, is_on: bool) -> None:
        """Let a server's worker take tasks from a queue, or not."""
        with Celery(broker=VALKEY_URL, set_as_current=False) as app:
            command = app.control.add_consumer if is_on else app.control.cancel_consumer
            replies = command(queue, destination=[f"worker-{queue}@{server.name}"], reply=True, timeout=120)
        assert len(replies) == 1, replies

    def connect(self, server: Server, method: str, path: str, headers=()) -> http.client.HTTPConnection:
        """Begin a request to one server, past the load balancer, with the session of the login."""
        connection = http.client.HTTPConnection(server.address, PORT, timeout=120)
        connection.putrequest(method, path, skip_host=True)
        cookies = "; ".join(f"{cookie.name}={cookie.value}" for cookie in self.operator.browser.cookies)
        own = {"Host": CORE, "Cookie": cookies, "X-CSRFToken": self.operator.browser.cookie("nfvportal_csrf")}
        for name, value in {**own, **dict(headers)}.items():
            connection.putheader(name, value)
        connection.endheaders()
        return connection

    def get(self, server: Server, path: str) -> bytes:
        with contextlib.closing(self.connect(server, "GET", path)) as connection:
            response = connection.getresponse()
            assert response.status == 200, (server.name, path, response.read())
            return response.read()

    def counters(self, server: Server) -> Counter:
        """Return a server's counters and histograms, by sample name and label values."""
        families = text_string_to_metric_families(self.get(server, "/metrics").decode())
        return Counter({
            (sample.name, *sample.labels.values()): sample.value
            for family in families if family.type in ("counter", "histogram") for sample in family.samples
        })  # fmt: skip

    def emitted_events(self) -> Counter:
        """Return the events in the agents' own journals. An agent replaces an unsent state by a newer one."""
        return Counter(
            (folder.name, line["event"], datetime.fromtimestamp(line["at_s"], UTC))
            for folder in self.agents.iterdir()
            for line in journal_of(folder)
            if "event" in line and not line["event"].endswith(".state")
        )

    def stored_events(self) -> Counter:
        return Counter(
            self.query("SELECT device_name, type, at FROM events_event WHERE source_key IS NOT NULL")
        )

    def logs(self) -> str:
        paths = [*self.processes.folder.glob("*.out"), *self.agents.glob("*/*.log")]
        for server in self.servers.values():
            paths += server.sees(server.disk / "state" / "log").glob("[pw]*.log")
            paths += server.portal.folder.glob("*.out")
        return log_ends(paths)
