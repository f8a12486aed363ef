"""Starts an etcd member, joins it to its cluster and keeps the cluster configured."""

import math
import platform
import shlex
import ssl
import time
from base64 import b64decode
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.values import RefusedError
from apps.cluster.agent.probes.tcp_sockets import ESTABLISHED, connections_reset, tcp_sockets
from apps.cluster.agent.server.etcd_admin import WRONG_PASSWORD, EtcdAdmin
from apps.cluster.agent.server.fencing import FENCED, is_fenced
from apps.cluster.agent.server.process import RestartNeededError
from apps.cluster.agent.server.snapshots import Snapshots
from apps.cluster.agent.server.spec import PEER_NAME, ServerSpec, Status
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program, run_command
from nfvportal.datapath.linux.confinement import NETWORK_FILES, Confinement, program_paths

RECONCILE_EVERY_S: Final = 60.0
FENCE_EVERY_S: Final = 10.0
RESTORE_RETRY_S: Final = 30.0
# The leader's agent applies changes. The others step in after this time, in case it is down.
TAKE_OVER_AFTER_S: Final = 3.0
MISSING: Final = (
    "etcd is not installed: enrol the device again, or run "
    "apt-get install etcd-server etcd-client && systemctl disable --now etcd"
)
MEMORY_MB: Final = 8192


class EtcdBackend:
    """See ``role.Backend``."""

    def __init__(self, folder: Path, tls: ssl.SSLContext, snapshots: Snapshots) -> None:
        self.log_path = folder / "data" / "member" / "wal"
        # etcd 3.4 does not start on 64-bit Arm without this.
        self.environment = {"ETCD_UNSUPPORTED_ARCH": "arm64"} if platform.machine() == "aarch64" else {}
        self._folder, self._tls, self._snapshots = folder, tls, snapshots
        # etcd reads its CAs only when it starts.
        self._trusted = folder / "ca.crt.in-use"
        # The revocation list that all open client connections have passed.
        self._enforced = folder / "revoked.crl.in-use"
        self._fence_at_s, self._restore_at_s, self._restore_error = 0.0, 0.0, OSError()
        self._status, self._has_restarted = Status("joining"), False
        self._reconcile_at_s, self._take_over_at_s = 0.0, math.inf

    def files(self, spec: ServerSpec) -> dict[str, bytes]:
        """Return the revocation list, which etcd reads at every handshake, and the settings for ``etcdctl``."""
        variables = {
            "ENDPOINTS": spec.client_url(spec.address),
            "CACERT": f"{self._folder}/ca.crt",
            "CERT": f"{self._folder}/server.crt",
            "KEY": f"{self._folder}/server.key",
            "USER": f"root:{spec.secret}",
        }
        lines = (f"export ETCDCTL_{name}={shlex.quote(value)}\n" for name, value in variables.items())
        return {"revoked.crl": b64decode(spec.revocations), "etcdctl.env": "".join(lines).encode()}

    def prepare(self, spec: ServerSpec) -> list[str]:
        """Return the command line. A new member of an existing cluster is first added as a learner."""
        try:
            program = find_program("etcd")
        except ProgramMissingError as error:
            raise OSError(MISSING) from error
        is_old = run_command([program, "--version"]).startswith(("etcd Version: 3.4.", "etcd Version: 3.5."))
        is_founder, folder = spec.name in spec.founders, self._folder
        client, peer = spec.client_url(spec.address), spec.peer_url(spec.address)
        if self.log_path.exists() and is_fenced(spec, folder, self._tls):
            raise OSError(FENCED)
        if spec.restore_from and not self.log_path.exists():
            self._restore(spec)
        self._trusted.write_text(spec.access.ca_certificate)
        self._enforced.write_text(spec.revocations)
        if is_founder:
            peers = {name: spec.peer_url(address) for name, address in spec.founders.items()}
        else:
            peers = {spec.name: peer} if self.log_path.exists() else self._join(spec)
        options = {
            "name": spec.name,
            "data-dir": folder / "data",
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": ",".join(f"{name}={url}" for name, url in peers.items()),
            "initial-cluster-state": "new" if is_founder else "existing",
            "initial-cluster-token": spec.cluster_token,
            "trusted-ca-file": folder / "ca.crt",
            "cert-file": folder / "server.crt",
            "key-file": folder / "server.key",
            "client-cert-auth": "true",
            "client-crl-file": folder / "revoked.crl",
            "peer-trusted-ca-file": folder / "ca.crt",
            "peer-cert-file": folder / "peer.crt",
            "peer-key-file": folder / "peer.key",
            "peer-client-cert-auth": "true",
            "peer-cert-allowed-cn": PEER_NAME,
            # A host with several addresses may connect from one that is not in its certificate.
            f"{'experimental-' if is_old else ''}peer-skip-client-san-verification": "true",
            "bcrypt-cost": 4,  # passwords are 256 random bits, so a slow hash would only delay logins
            "pre-vote": "true",
            "election-timeout": 1000,
            "auto-compaction-retention": "1h",
            "snapshot-count": 10_000,
            "logger": "zap",
            "log-level": "warn",
        }
        confinement = Confinement(
            f"cluster.etcd {folder}",
            MEMORY_MB,
            capabilities=("net_bind_service",),
            sockets=("inet", "route"),
            reads=(str(folder), *program_paths(program), *NETWORK_FILES),
            writes=(str(folder / "data"),),
        )
        return confinement.command(program, *(f"--{name}={value}" for name, value in options.items()))

    def check(self, spec: ServerSpec) -> Status:
        """Return the member's status, after reconciling the cluster if that is due."""
        self._check_restart(spec)
        self._enforce_revocations(spec)
        if spec.restore_from and (password := self._snapshots.password_of(spec.restore_from)):
            spec = replace(spec, former_secrets=[*spec.former_secrets, password])
        own_id, leader_id = EtcdAdmin(spec, spec.address, self._tls).identity()
        if not leader_id:
            raise RefusedError(
                f"no leader: a majority must be running and reachable on TCP port {spec.port + 1}"
            )
        if self._status.revision != spec.revision or time.monotonic() >= self._reconcile_at_s:
            try:
                self._reconcile(spec, own_id, leader_id)
            except RefusedError as error:
                # etcd 3.5.1 does this once a snapshot has enabled authentication, as on a member that joins late.
                if str(error) == f"{spec.client_url(spec.address)}: etcdserver: invalid auth token":
                    raise RestartNeededError("it rejects the tokens that it issues") from error
                if WRONG_PASSWORD in str(error):
                    EtcdAdmin(spec, spec.address, self._tls).restore_passwords()
                return replace(self._status, detail=str(error))
        if self._status.revision == spec.revision:
            self._snapshots.take_if_due(spec, self._folder / "data" / "member" / "snap" / "db")
        return self._status

    def _check_restart(self, spec: ServerSpec) -> None:
        if not self._trusted.exists():  # an older agent started it
            self._trusted.write_text(spec.access.ca_certificate)
        if self._trusted.read_text() != spec.access.ca_certificate:
            raise RestartNeededError("its CAs have changed")
        if time.monotonic() >= self._fence_at_s:
            if is_fenced(spec, self._folder, self._tls):
                raise RestartNeededError(FENCED)
            self._fence_at_s = time.monotonic() + FENCE_EVERY_S

    def _enforce_revocations(self, spec: ServerSpec) -> None:
        """Make all clients connect again after a revocation: etcd never checks an open watch again."""
        if self._enforced.exists() and self._enforced.read_text() == spec.revocations:
            return
        try:
            clients = [each for each in tcp_sockets(ESTABLISHED) if each.local == (spec.address, spec.port)]
            connections_reset(clients)
        except OSError as error:
            raise RestartNeededError(f"a revoked client's connections cannot be reset: {error}") from error
        self._enforced.write_text(spec.revocations)

    def _restore(self, spec: ServerSpec) -> None:
        if time.monotonic() < self._restore_at_s:
            raise self._restore_error.with_traceback(None)
        try:
            self._snapshots.restore(spec, self._folder / "data")
        except OSError as error:
            self._restore_error, self._restore_at_s = error, time.monotonic() + RESTORE_RETRY_S
            raise

    def _reconcile(self, spec: ServerSpec, own_id: int, leader_id: int) -> None:
        leader = self._leader(spec)
        voters = {int(member["ID"]) for member in leader.members() if not member.get("isLearner")}
        if own_id not in voters:
            self._check_learner(spec)
            leader.current_roles()
            leader.post("cluster/member/promote", {"ID": str(own_id)})  # fails until it has caught up
        local = EtcdAdmin(spec, spec.address, self._tls)
        local.log_in()
        local.post("auth/role/list", {})  # it counts as running only once it serves a logged-in client
        self._status = Status("running", "", self._status.revision, len({own_id, *voters}))
        self._take_over_at_s = min(self._take_over_at_s, time.monotonic() + TAKE_OVER_AFTER_S)
        for change in leader.changes():
            if own_id != leader_id and time.monotonic() < self._take_over_at_s:
                return
            leader.post(*change)
        if self._status.revision != spec.revision:
            local.restore_passwords()
        voter_count = sum(not member.get("isLearner") for member in leader.members())
        self._status = Status("running", "", spec.revision, voter_count)
        self._reconcile_at_s, self._take_over_at_s = time.monotonic() + RECONCILE_EVERY_S, math.inf

    def _check_learner(self, spec: ServerSpec) -> None:
        """Restart etcd 3.5.1 after it has received a snapshot, while that cannot cost the quorum yet; see ``check``."""
        has_snapshot = any(self._folder.glob("data/member/snap/*.snap"))
        if (
            has_snapshot
            and not self._has_restarted
            and EtcdAdmin(spec, spec.address, self._tls).version() == "3.5.1"
        ):
            self._has_restarted = True
            raise RestartNeededError("it has received the cluster's data")

    def _leader(self, spec: ServerSpec) -> EtcdAdmin:
        """Return a root session with the leader: followers lag, and forward promotions without the token."""
        # A replaced member whose agent is down may still lead, and is not in the spec.
        for address in dict.fromkeys([spec.address, *spec.members.values(), *self._listed_addresses(spec)]):
            admin = EtcdAdmin(spec, address, self._tls)
            with suppress(RefusedError):
                member_id, leader_id = admin.identity()
                if member_id == leader_id:
                    break
        else:
            raise RefusedError(f"no leader is reachable on TCP port {spec.port}")
        admin.log_in()
        return admin

    def _listed_addresses(self, spec: ServerSpec) -> list[str]:
        local = EtcdAdmin(spec, spec.address, self._tls)
        with suppress(RefusedError):
            local.log_in()
            return [urlsplit(member["peerURLs"][0]).hostname for member in local.members()]
        return []

    def _join(self, spec: ServerSpec) -> dict[str, str]:
        """Add this member as a learner, which cannot cost the quorum. Return all peer URLs by name."""
        leader, url = self._leader(spec), spec.peer_url(spec.address)
        if next(leader.changes(), None):
            raise RefusedError("the other members have not applied the change yet")
        others = {member["peerURLs"][0]: member.get("name") or member["ID"] for member in leader.members()}
        if others.pop(url, None) is None:
            try:
                leader.post("cluster/member/add", {"peerURLs": [url], "isLearner": True})
            except RefusedError as error:
                rule = "etcd admits one member at a time, after all others have been connected for 5 s"
                raise RefusedError(f"{rule} ({error})") from error
        return {spec.name: url} | {name: peer for peer, name in others.items()}
