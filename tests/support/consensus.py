"""Clusters deployed by REST on real agents, on loopback addresses.

The agents run offline, so they never have a portal: ``sync`` carries their specs and samples.
"""

import asyncio
import os
import secrets
import signal
from contextlib import contextmanager, suppress

from apps.cluster.agent.raft.client import MapClient
from apps.cluster.agent.server.process import ServerProcess
from apps.cluster.services.deployment_clients import client_issue
from apps.cluster.services.deployments import deployment_create
from apps.cluster.services.readings import reports_take
from apps.cluster.services.server_reports import server_reports_store
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import Device, Interface, Site
from tests.bed.offline import OfflineAgent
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
        self.addresses, self.agents, self._taken = {}, {}, {}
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

    def add_device(self, *names):
        for name in names:
            self.addresses[name] = f"{self.network}.{len(self.addresses) + 1}"
            device_make(name, self.addresses[name])
            self.agents[name] = OfflineAgent(name, self.root / name)
        self.start_agent(*names)

    def start_agent(self, *names):
        """Start agents from ``code``: by default, the files that enrolment installs."""
        for name in names:
            self.agents[name].launch(under=("env", f"PYTHONPATH={self.code}"), cwd=self.root)
        for name in names:
            self.agents[name].wait_running()

    def stop_agent(self, name, number=signal.SIGKILL):
        """Its servers keep running, and its samples that were not delivered are lost."""
        self.agents[name].stop(number, keeps_children=True)
        for role in INGEST:
            self._taken[name, role] = len(self.agents[name].batches(role))

    @property
    def running(self):
        """The devices whose agents run."""
        return [name for name, agent in self.agents.items() if agent.process]

    def sync(self):
        """Deliver specs and samples."""
        marked_reconcile()
        for device in Device.objects.filter(name__in=self.running):
            agent = self.agents[device.name]
            sent = {role: wanted["spec"] for role, wanted in agent.desired.items()}
            states = device.desired_states.all()
            if changed := {state.role: state.spec for state in states if state.spec != sent.get(state.role)}:
                agent.change(changed)
                agent.wait_withdrawn()
            for role, ingest in INGEST.items():
                batches = agent.batches(role)
                if len(batches) > self._taken.get((device.name, role), 0):
                    self._taken[device.name, role] = len(batches)
                    ingest(device_id=device.pk, columns=batches[-1])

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
        for agent in self.agents.values():
            with agent:
                agent.stop(signal.SIGTERM)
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
        service.add_device(*NAMES)
        body = {"name": "shared", "backend": backend, "members": [{"device": name} for name in NAMES]}
        service.url = f"{API}deployments/{service.post(f'{API}deployments/', body)['id']}/"
        service.wait_ready()
        yield service
    finally:
        service.close()
