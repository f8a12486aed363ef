"""Real OpenDaylight and Atomix clusters on ``tests/bed/members.py``, with a client that writes to each member."""

import json
import os
import shutil
import signal
import threading
import time
from contextlib import closing
from functools import partial
from http.client import HTTPConnection, HTTPException
from itertools import pairwise
from pathlib import Path

import pytest

from tests.bed.members import address_of
from tests.device.cluster.monitoring import Monitored
from tests.support.waiting import wait_until
from tests.unit.cluster.recorded import FOLDER

needs_controllers = pytest.mark.skipif("CONTROLLERS" not in os.environ, reason="run make test-controllers")


def record(name, content):
    """Rewrite a file of responses for CI, if that was asked for."""
    if os.environ.get("RECORD"):
        (FOLDER / f"{name}.json").write_text(json.dumps(content, indent=1, sort_keys=True) + "\n")


class ControllerBed(Monitored):
    """``restarts`` lists the members that exited by themselves, and were started again as Karaf does."""

    port = 0

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.restarts, self._written_at_s = [], {}
        self._is_over = threading.Event()

    def url(self, name):
        return f"http://{address_of(name)}:{self.port}"

    def server_start(self, name):
        self._written_at_s[name] = [0.0]
        self._launch(name)
        for job in (self._supervise, self._keep_writing):
            threading.Thread(target=job, args=(name,), daemon=True).start()
        self.callback(self._is_over.set)

    def _launch(self, name):
        super().server_start(name, cwd=self.folder / name)

    def _supervise(self, name):
        while self.servers[name].wait() != -signal.SIGKILL and not self._is_over.wait(1):
            self.restarts.append(name)
            self._launch(name)

    def _keep_writing(self, name):
        while not self._is_over.wait(0.1):
            try:
                self.write_once(name)
            except (OSError, HTTPException):
                continue
            self._written_at_s[name].append(time.monotonic())

    def request(self, name, method, path, port=0, body=None):
        with closing(HTTPConnection(address_of(name), port or self.port, timeout=120)) as connection:
            connection.request(method, path, body, {"Content-Type": "text/plain"} if body else {})
            response = connection.getresponse()
            if response.status >= 300:
                raise OSError(response.status)
            return response.read()

    def responses(self, *paths):
        """Return what each running member responds."""
        running = [name for name, server in self.servers.items() if server.poll() is None]
        return {
            name: {path: json.loads(self.request(name, "GET", path)) for path in paths} for name in running
        }

    def until_writable(self):
        wait_until(partial(self._has_written, time.monotonic()), "all members accept writes", within_s=300)

    def recovers(self, within_s):
        """Return whether all members accept writes in time. If not, start them all again without their data."""
        since_s = time.monotonic()
        wait_until(
            lambda: self._has_written(since_s) or time.monotonic() > since_s + within_s, "it is decided"
        )
        if self._has_written(since_s):
            return True
        for name, server in self.servers.items():
            server.send_signal(signal.SIGSTOP)
            shutil.rmtree(self.folder / name / "state")
        self.kill(*self.names)
        for name in self.names:
            self._launch(name)
            threading.Thread(target=self._supervise, args=(name,), daemon=True).start()
        self.until_writable()
        return False

    def _has_written(self, since_s):
        return all(moments[-1] > since_s for moments in self._written_at_s.values())

    def longest_pause_s(self, since_s):
        """Return the longest time between two writes on any member."""
        self.until_writable()
        return max(
            later - earlier
            for moments in self._written_at_s.values()
            for earlier, later in pairwise(moments)
            if later > since_s
        )


class OpenDaylightBed(ControllerBed):
    port = 8181

    def command(self, name):
        jars = Path(os.environ["CONTROLLERS"]) / "opendaylight"
        jolokia = f"host={address_of(name)},port={self.port},discoveryEnabled=false"
        return [
            f"{os.environ['JDK_HOME']}/bin/java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
            "-cp", f"{jars}:{jars}/lib/*", f"-javaagent:{jars}/jolokia-agent-jvm-javaagent.jar={jolokia}",
            "Member", name[1:], *map(address_of, self.names),
        ]  # fmt: skip

    def write_once(self, name):
        self.request(name, "GET", "/", 8282)


class AtomixBed(ControllerBed):
    port = 5678

    def endpoints(self):
        return [*map(self.url, self.names)]

    def command(self, name):
        nodes = {one: {"id": one, "address": f"{address_of(one)}:5679"} for one in self.names}
        group = {"type": "raft", "partitionSize": 3, "members": [*nodes]}
        settings = {
            "cluster": {"node": nodes[name], "discovery": {"type": "bootstrap", "nodes": [*nodes.values()]}},
            "managementGroup": group | {"partitions": 1},
            "partitionGroups": {"raft": group | {"partitions": 3}},
        }
        (self.folder / name / "node.conf").write_text(json.dumps(settings))
        return [os.environ["ATOMIX"], "-c", "node.conf"]

    def write_once(self, name):
        for key in "abcdef":  # enough to need every partition
            self.request(name, "PUT", f"/v1/atomic-map/probe/{key}", body="x")
