"""An agent that touches no device. Its outbox, its spool and its frames are the product's."""

import secrets
import time

from nfvportal import __version__
from nfvportal.agent.outbox import Outbox
from nfvportal.agent.role_host import HostedContext
from nfvportal.agent.spool import Spool
from nfvportal.agent.telemetry import Telemetry
from nfvportal.common import wire
from nfvportal.common.parts import PartsJoiner, patched
from nfvportal.portal.fleet.agent_archive import agent_sha256
from tests.scripted.connection import Connection
from tests.scripted.gateway import ROLE, SteppedGateway


class ScriptedAgent:
    """It applies every spec and takes every update, unless a test changes these attributes.

    Attributes:
        error_of: returns why a spec cannot be applied, or nothing.
        is_applying: false if it leaves desired states unanswered.
        on_update: is called instead of ``install``, with the new archive's hash.
        gateway: the role ``wan.gateway``, once it has a spec.
    """

    def __init__(self, name, token, folder):
        self.name, self._token, self._folder = name, token, folder
        self.version, self.archive = __version__, agent_sha256()
        self.error_of, self.is_applying, self.on_update = lambda spec: "", True, self.install
        self.specs, self.connection, self.gateway = {}, None, None
        self._boot()

    def _boot(self):
        self._boot_id, self._replies, self._joiner = secrets.token_hex(8), [], PartsJoiner()
        self._outbox = Outbox(self._boot_id)
        self._telemetry = Telemetry(Spool(self._boot_id, self._folder), has_summaries=True)
        self.gateway = None

    def connect(self):
        self.connection = Connection(self._token)
        self._outbox.reconnected()
        self._telemetry.spool.reconnected()
        self.connection.receive(self.hello())

    def hello(self):
        return {
            "type": "hello",
            "protocol": wire.PROTOCOL,
            "device": self.name,
            "version": self.version,
            "roles": [],
            "capabilities": {"archive": self.archive, wire.SUMMARIES: True},
            "boot_id": self._boot_id,
            "held": sorted(self.specs),
            "at_s": time.time(),
        }

    def disconnect(self):
        """Lose the portal. The roles go on, and their events and summaries wait."""
        if self.connection:
            self.connection.close()
        self.connection = None

    def restart(self):
        self._boot()
        self.connect()

    def install(self, sha256):
        self.version, self.archive = __version__, sha256
        self.restart()

    def report(self, role, **columns):
        """Send samples that are about the device itself, such as its interfaces."""
        self._replies.append({"type": "samples", "role": role, "columns": columns})

    def exchange(self):
        """Read and send what waits; return whether there was anything."""
        if (connection := self.connection) is None:
            return False
        received, connection.to_agent = connection.to_agent, []
        for frame in received:
            if connection is self.connection:
                self._take(frame)
        if connection is not self.connection:
            return True
        due = [*self._outbox.take(), *self._replies, *self._telemetry.spool.take()]
        self._replies = []
        for frame in due:
            connection.receive(frame)
        return bool(received or due)

    def _take(self, frame):
        match frame["type"]:
            case "desired_part":
                if whole := self._joiner.add(frame):
                    self._take(whole)
            case "desired_patch":
                self._apply(frame | {"spec": patched(self.specs[frame["role"]], frame["patch"])})
            case "desired":
                self._apply(frame)
            case "ack":
                self._outbox.acknowledge(frame["id"])
            case "summary_ack":
                self._telemetry.spool.acknowledge(frame["id"])
            case "lease":
                self._telemetry.lease(frame["role"], frame["key"], frame["duration_s"])
            case "update":
                self.on_update(frame["sha256"])

    def _apply(self, frame):
        role, spec = frame["role"], frame["spec"]
        self.specs[role] = spec
        if spec is None:
            del self.specs[role]
        if not self.is_applying:
            return
        error = spec and self.error_of(spec)
        context = HostedContext(self.name, role, self._folder, self._outbox, None, None, self._telemetry)
        if role == ROLE and spec and not error:
            self.gateway = self.gateway or SteppedGateway(context)
            self.gateway.configure(spec)
            self.gateway.report_state()
        if role == "chains.classifier" and spec and not error:
            for path, epoch in spec["active"].items():
                context.emit("chains.epoch_active", {"path": int(path), "epoch": epoch})
        answer = {"role": role, "revision": frame["revision"], "ok": not error, "error": error or None}
        self._replies.append({"type": "applied", **answer})
