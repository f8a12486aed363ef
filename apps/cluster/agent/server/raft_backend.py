"""Starts a member of the network-assisted Raft."""

import json
import ssl
import sys
from pathlib import Path

import nfvportal
from apps.cluster.agent.drivers.adapters import endpoint_ask
from apps.cluster.agent.drivers.values import RefusedError
from apps.cluster.agent.server.process import RestartNeededError
from apps.cluster.agent.server.spec import ServerSpec, Status


class RaftBackend:
    """See ``role.Backend``."""

    def __init__(self, folder: Path, tls: ssl.SSLContext) -> None:
        self.log_path = folder / "data" / "raft.log"
        # The source tree, or the agent's archive.
        self.environment = {"PYTHONPATH": str(Path(nfvportal.__file__).absolute().parents[1])}
        self._folder, self._tls = folder, tls

    def files(self, spec: ServerSpec) -> dict[str, bytes]:
        """Return the settings of ``raft_main``."""
        settings = {
            "cluster": spec.token,
            "endpoint": f"{spec.address}:{spec.port}",
            "names": {f"{address}:{spec.port}": name for name, address in spec.founders.items()},
            "key": spec.secret,
            "offloads": spec.offloads,
            "has_switch": spec.has_switch,
        }
        return {"raft.json": json.dumps(settings).encode()}

    def prepare(self, spec: ServerSpec) -> list[str]:
        """Return the command line."""
        return [sys.executable, "-m", "apps.cluster.agent.server.raft_main", str(self._folder / "raft.json")]

    def check(self, spec: ServerSpec) -> Status:
        """Return the member's status, with the offloads that it runs without."""
        status = endpoint_ask("raft", spec.client_url(spec.address), spec.access, self._tls)
        if isinstance(status, str):
            raise RefusedError(status)
        if not status["leader"]:
            raise RefusedError(f"no leader: a majority must be running and reachable on UDP port {spec.port}")
        if spec.has_switch and "switch_followers" not in status:
            raise RestartNeededError("it was started by an older agent, and cannot use a switch")
        notes = [f"the offload {name} is off: {why}" for name, why in status["offload_faults"].items()]
        if spec.has_switch and status["leader"] == status["id"]:
            followers = f"{status['switch_followers']} of {len(status['members']) - 1} followers"
            notes.append(f"leader; the switch replicates its entries to {followers}")
        return Status("running", "; ".join(notes), spec.revision, len(status["members"]))
