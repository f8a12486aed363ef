"""The spec of ``cluster.server``, ``{"servers": [...]}``, and the status that the role reports."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import MISSING, dataclass, field, fields
from typing import Any, Final

from apps.cluster.agent.drivers.values import Access
from nfvportal.common.checks import choice_of, list_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError

SERVERS_MAX: Final = 20
SNAPSHOTS_MAX: Final = 100
PEER_NAME: Final = "peer"  # the CommonName that the peer port admits
CLIENT_USER_PREFIX: Final = "client-"


@dataclass(frozen=True, slots=True)
class ServerSpec:
    """One member on this device.

    Args:
        token: identifies the deployment; a later one of the same name has another.
        revision: grows with each change of members or clients.
        name: of this member. A replacement never reuses a name.
        port: for clients. etcd's peers use the next one.
        members: name -> address, as they should be.
        founders: the same when the cluster was created.
        has_joined: whether the member has voted, and so must not start without its data.
        certificates: file name -> PEM.
        revocations: the certificate revocation list, DER in base64.
        secret: etcd's root password, or the Raft key in hexadecimal.
        clients: ``user``, ``password``, ``prefix`` and ``is_read_only`` of each.
        has_switch: whether a P4 switch assists. Older portals send neither this field nor the following ones.
        former_secrets: root passwords that the cluster may still have.
        snapshot_every_s: 0 for no schedule.
        snapshot_request: changes when an administrator asks for a snapshot.
        restore_count: how often the cluster was restored.
        restore_from: the snapshot from which this member founds the cluster.
    """

    token: str
    backend: str
    revision: int
    name: str
    port: int
    members: Mapping[str, str]
    founders: Mapping[str, str]
    has_joined: bool
    offloads: Sequence[str]
    revocations: str
    certificates: Mapping[str, str] = field(repr=False)
    secret: str = field(repr=False)
    clients: Sequence[Mapping[str, Any]] = field(repr=False)
    has_switch: bool = False
    former_secrets: Sequence[str] = field(default=(), repr=False)
    snapshot_every_s: int = 0
    snapshots_kept: int = 1
    snapshot_request: int = 0
    restore_count: int = 0
    restore_from: str = ""

    @property
    def cluster_token(self) -> str:
        """What etcd derives the cluster's ID from. It tells other members which restore this one belongs to."""
        return f"{self.token}.{self.restore_count}" if self.restore_count else self.token

    @property
    def address(self) -> str:
        """This member's IPv4 address."""
        return self.members[self.name]

    @property
    def folder(self) -> str:
        """The name of this member's directory."""
        return f"{self.token}-{self.name}"

    @property
    def access(self) -> Access:
        """The certificates with which the agent connects to members."""
        return Access(*(self.certificates[name] for name in ("ca.crt", "server.crt", "server.key")))

    def client_url(self, address: str) -> str:
        """Return the client URL of the member at an address."""
        return f"https://{address}:{self.port}"

    def peer_url(self, address: str) -> str:
        """Return the peer URL of the etcd member at an address."""
        return f"https://{address}:{self.port + 1}"


@dataclass(frozen=True, slots=True)
class Status:
    """The state of one member.

    Args:
        state: ``waiting`` for other members, ``joining`` as a learner, ``running`` under a leader, or ``failed``.
        revision: the last revision that was found to be in force in the cluster.
    """

    state: str
    detail: str = ""
    revision: int = 0
    voter_count: int = 0


def parse_server_spec(spec: Mapping[str, Any]) -> list[ServerSpec]:
    """Return the members to run. Fields that a newer portal adds are ignored.

    Raises:
        InvalidInputError: names the field.
    """
    rows = list_of("servers", spec.get("servers", []), 0, SERVERS_MAX)
    return [_server_of(f"servers.{index}", row) for index, row in enumerate(rows)]


def _server_of(path: str, value: object) -> ServerSpec:
    row = {one.name: one.default for one in fields(ServerSpec) if one.default is not MISSING}
    row |= object_of(path, value)
    try:
        spec = ServerSpec(**{one.name: row[one.name] for one in fields(ServerSpec)})
    except KeyError as error:
        raise InvalidInputError(f"{path}.{error.args[0]}", "is required") from error
    choice_of(f"{path}.backend", spec.backend, ("etcd", "raft"))
    choice_of(f"{path}.name", spec.name, object_of(f"{path}.members", spec.members))
    whole_of(f"{path}.port", spec.port, 1, 65_534)
    whole_of(f"{path}.snapshots_kept", spec.snapshots_kept, 1, SNAPSHOTS_MAX)
    files = [*object_of(f"{path}.certificates", spec.certificates), *filter(None, [spec.restore_from])]
    for name in (spec.folder, *files):
        if not re.fullmatch(r"[\w-][\w.+-]*", text_of(path, name, 200)):
            raise InvalidInputError(path, f"{name!r} is not a valid file name")
    return spec
