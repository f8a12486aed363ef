"""Clusters deployed by REST on real agents, on loopback addresses.

The agents run offline, so they never have a portal: ``sync`` carries their specs and samples.
"""

import asyncio
import json
import os
import secrets
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

from apps.cluster.agent.raft.client import MapClient
from apps.cluster.agent.server.process import ServerProcess
from apps.cluster.services.deployment_clients import client_issue
from apps.cluster.services.deployments import deployment_create
from apps.cluster.services.readings import reports_take
from apps.cluster.services.server_reports import server_reports_store
from nfvportal.agent.files import read_json, replace_json
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import Device, Interface, Site
from nfvportal.server.tether import tether
from tests.support.archive import unpacked_archive
from tests.support.people import token_client
from tests.support.waiting import PATIENCE_S, wait_until

API = "/api/v1/cluster/"
NAMES = ("m1", "m2", "m3")
INGEST = {"cluster.server": server_reports_store, "cluster.member": reports_take}


def device_make(name, address):
    site, _ = Site.objects.get_or_create(name="stores")
    device = Device.objects.create(name=name, site=site, kind="controller")
    Interface.objects.create(device=device, name="eth0", addresses=[f"{address}/24"])
    return device


def client_make(**fields):
    """Return a client of the etcd deployment ``shared``, which has no agents."""
    members = [{"device": device_make(name, f"127.9.9.{name[1:]}")} for name in NAMES]
    deployment = deployment_create(name="shared", members=members, actor=None)
    return client_issue(deployment=deployment, name="firewalls", **fields, actor=None)


def map_call(file, method, *arguments):
    """Call a method of ``MapClient`` on the Raft cluster of a connection file."""

    async def call():
        async with (
            asyncio.timeout(PATIENCE_S),
            MapClient(file["endpoints"], bytes.fromhex(file["key"])) as client,
        ):
            return await getattr(client, method)(*arguments)

    return asyncio.run(call())


class Service:
    """A deployed cluster with its agents."""

    def __init__(self, root, code=None):
        self.root, self.url, self.code = root, "", code or unpacked_archive()
        self.addresses, self.agents, self._offsets, self._sent = {}, {}, {}, {}
        self.network = f"127.{secrets.randbelow(200) + 20}.{secrets.randbelow(256)}"
        self.api = token_client("admin", can_write=True, name=f"admin-{self.network}")

    def post(self, url, body=None):
        response = self.api.post(url, body, content_type="application/json")
        assert response.status_code in (200, 201), response.content
        return response.json()

    def change(self, method, url, body=None):
        headers = {"If-Match": self.api.get(url)["ETag"]}
        response = getattr(self.api, method)(url, body, content_type="application/json", headers=headers)
        assert response.status_code in (200, 204), response.content

    def add_device(self, name):
        self.addresses[name] = f"{self.network}.{len(self.addresses) + 1}"
        device_make(name, self.addresses[name])
        self.start_agent(name)

    def start_agent(self, name):
        """Start an agent from ``code``: by default, the files that enrolment installs."""
        journal = self.root / name / "journal.jsonl"
        journal.unlink(missing_ok=True)
        self._offsets[name] = 0
        options = ["--device", name, "--portal", "none", "--state-dir", name, "--journal"]
        self.agents[name] = subprocess.Popen(
            [sys.executable, "-m", "nfvportal.agent", *options], cwd=self.root,
            env={**os.environ, "PYTHONPATH": str(self.code)}, preexec_fn=tether(signal.SIGKILL),
        )  # fmt: skip
        wait_until(journal.exists, "the agent has started")

    def stop_agent(self, name, number=signal.SIGKILL):
        agent = self.agents.pop(name)
        agent.send_signal(number)
        agent.wait()

    def sync(self):
        """Deliver specs and samples."""
        marked_reconcile()
        for device in Device.objects.filter(name__in=self.agents):
            name = device.name
            desired = {
                row.role: {"revision": row.revision, "spec": row.spec} for row in device.desired_states.all()
            }
            path = self.root / name / "desired.json"
            # After a withdrawal the agent rewrites the file, which can undo a newer change.
            stored = read_json(path, {})
            is_lost = any(one["spec"] and one != stored.get(role) for role, one in desired.items())
            if is_lost or desired != self._sent.get(name):
                self._sent[name] = desired
                replace_json(path, desired)
                self.agents[name].send_signal(signal.SIGHUP)
            lines = (self.root / name / "journal.jsonl").read_text().split("\n")[self._offsets[name] : -1]
            self._offsets[name] += len(lines)
            newest = {row["role"]: row["samples"] for row in map(json.loads, lines) if "samples" in row}
            for role, columns in newest.items():
                INGEST[role](device_id=device.pk, columns=columns)

    def wait(self, condition, what):
        """Wait for a condition on the deployment's status, which is printed whenever it changes."""
        seen = []

        def is_met():
            self.sync()
            status = self.api.get(f"{self.url}status/").json()
            if [status] != seen[-1:]:
                seen.append(status)
                print(what, [(one["name"], one["state"], one["detail"]) for one in status["members"]])
            return condition(status)

        wait_until(is_met, what, every_s=0.7)

    def wait_ready(self):
        self.wait(lambda status: status["is_ready"], "the deployment is ready")

    def connection(self, name="client", **fields):
        """Issue a client, and return its connection file once it works."""
        client = self.post(f"{API}clients/", {"cluster": "shared", "name": name, **fields})
        self.wait_ready()
        return self.post(f"{API}clients/{client['id']}/connection/")

    def folder(self, name):
        """Return the directory of a device's newest member."""
        return max((self.root / name / "cluster.server").glob("shared-*"))

    def pid(self, name):
        return ServerProcess(self.folder(name)).pid()

    def kill(self, name):
        """Kill a server. Its agent restarts it."""
        pid = wait_until(lambda: self.pid(name), "the server runs")
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: self.pid(name) != pid, "the server has ended")

    def close(self):
        for name in list(self.agents):
            self.stop_agent(name, signal.SIGTERM)
        servers_kill(self.root)


def servers_kill(root):
    """End the servers of the agents whose state directories are in ``root``."""
    for folder in root.glob("*/cluster.server/*"):
        if pid := ServerProcess(folder).pid():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@contextmanager
def deployed(backend, root, code=None):
    """Run the cluster ``shared`` on the devices m1 to m3."""
    service = Service(root, code)
    try:
        for name in NAMES:
            service.add_device(name)
        body = {"name": "shared", "backend": backend, "members": [{"device": name} for name in NAMES]}
        service.url = f"{API}deployments/{service.post(f'{API}deployments/', body)['id']}/"
        service.wait_ready()
        yield service
    finally:
        service.close()
