"""Administers a deployed etcd cluster: authentication, clients and membership.

The agent of any member may do this. The newest revision is recorded in the cluster as an empty role, which clients
cannot change, so an agent with an outdated spec restores neither a revoked client nor a removed member.
"""

import http.client
import json
import re
import socket
import ssl
from base64 import b64encode
from collections.abc import Iterator, Mapping
from typing import Any, Final

from apps.cluster.agent.drivers.connection import member_ask
from apps.cluster.agent.drivers.values import RefusedError
from apps.cluster.agent.drivers.web import Web
from apps.cluster.agent.server.spec import CLIENT_USER_PREFIX, ServerSpec

ALLOWED: Final = re.compile("POST /v3/(auth|cluster)/.+|GET /(debug/vars|version)")
REVISION_ROLE: Final = re.compile(r"revision-(\d+)")
WRONG_PASSWORD: Final = "invalid user ID or password"  # noqa: S105  # etcd's error
# A path below /v3/, and the body.
Change = tuple[str, Mapping[str, Any]]


class EtcdAdmin:
    """Requests to one member. Every method raises ``RefusedError`` with the reason for a failure."""

    def __init__(self, spec: ServerSpec, address: str, tls: ssl.SSLContext) -> None:
        self._spec, self._url, self._tls = spec, spec.client_url(address), tls
        self.headers: dict[str, str] = {}

    def identity(self) -> tuple[int, int]:
        """Return the IDs of the member and of its leader, 0 if it has none. It needs no quorum or login."""
        status = self._request("GET", "/debug/vars", None)["raft.status"]
        return int(status["id"], 16), int(status["lead"], 16)

    def version(self) -> str:
        """Return the version of the member's etcd."""
        return str(self._request("GET", "/version", None)["etcdserver"])

    def command_line(self) -> list[str]:
        """Return the member's command line. It needs no quorum or login."""
        return [str(word) for word in self._request("GET", "/debug/vars", None).get("cmdline", ())]

    def log_in(self) -> None:
        """Log in as root, unless authentication is still off. A former password is replaced by the current one."""
        try:
            self.headers["Authorization"] = self._token("root", self._spec.secret)
        except RefusedError as error:
            is_cured = WRONG_PASSWORD in str(error) and self._replace_former_password()
            if not is_cured and "authentication is not enabled" not in str(error):
                raise

    def _replace_former_password(self) -> bool:
        for password in self._spec.former_secrets:
            try:
                self.headers["Authorization"] = self._token("root", password)
            except RefusedError:
                continue
            self.current_roles()
            self.post("auth/user/changepw", {"name": "root", "password": self._spec.secret})
            del self.headers["Authorization"]
            self.headers["Authorization"] = self._token("root", self._spec.secret)
            return True
        return False

    def restore_passwords(self) -> None:
        """Set the passwords that this member has lost because it runs etcd 3.4 beside newer members.

        Those replicate a password as a hash, which 3.4 takes for an empty password. All versions read what 3.4 sends.
        """
        if not self.version().startswith("3.4."):
            return
        passwords = {"root": self._spec.secret} | {
            each["user"]: each["password"] for each in self._spec.clients
        }
        for name, password in passwords.items():
            try:
                token = self._token(name, "")
            except RefusedError as error:
                if WRONG_PASSWORD in str(error) or "not enabled" in str(error):
                    continue
                raise
            self.headers["Authorization"] = (
                token if name == "root" else self._token("root", passwords["root"])
            )
            self.post("auth/user/changepw", {"name": name, "password": password})

    def members(self) -> list[dict[str, Any]]:
        """Return etcd's member list."""
        return list(self.post("cluster/member/list", {})["members"])

    def post(self, path: str, body: Mapping[str, Any]) -> Mapping[str, Any]:
        """Send a request to a path below ``/v3/``."""
        return self._request("POST", f"/v3/{path}", body)

    def current_roles(self) -> set[str]:
        """Return the cluster's roles, after checking that the spec is not outdated."""
        roles = set(self.post("auth/role/list", {}).get("roles", ()))
        if any(int(found[1]) > self._spec.revision for found in map(REVISION_ROLE.fullmatch, roles) if found):
            raise RefusedError("the cluster has a newer configuration than this agent")
        return roles

    def changes(self) -> Iterator[Change]:
        """Yield the requests that make the cluster match the spec. Send each before taking the next."""
        roles = self.current_roles()
        users = set(self.post("auth/user/list", {}).get("users", ()))
        if not self.headers:
            yield from self._user_changes("root", self._spec.secret, None, users, roles)
            yield "auth/enable", {}
            self.log_in()
        marker = f"revision-{self._spec.revision}"
        if marker not in roles:
            yield "auth/role/add", {"name": marker}
        wanted = {client["user"]: client for client in self._spec.clients}
        for user in users - wanted.keys():
            if user.startswith(CLIENT_USER_PREFIX):
                yield "auth/user/delete", {"name": user}
        for role in roles - {marker, *wanted}:
            if role.startswith(CLIENT_USER_PREFIX) or REVISION_ROLE.fullmatch(role):
                yield "auth/role/delete", {"role": role}
        for user, client in wanted.items():
            yield from self._user_changes(user, client["password"], _permission(client), users, roles)
        yield from self._member_changes()

    def _user_changes(
        self, name: str, password: str, permission: Mapping[str, str] | None, users: set[str], roles: set[str]
    ) -> Iterator[Change]:
        """Create a user with a role of the same name. The grant comes last, so it marks a complete user."""
        if name not in users:
            yield "auth/user/add", {"name": name, "password": password, "options": {"no_password": False}}
        elif name in self.post("auth/user/get", {"name": name}).get("roles", ()):
            return
        if name not in roles:
            yield "auth/role/add", {"name": name}
        if permission:
            yield "auth/role/grant", {"name": name, "perm": permission}
        yield "auth/user/grant", {"user": name, "role": name}

    def _member_changes(self) -> Iterator[Change]:
        """Remove former members. New ones add and promote themselves, and have no name until they start."""
        names = {self._spec.peer_url(address): name for name, address in self._spec.members.items()}
        for member in self.members():
            name = names.get(member["peerURLs"][0])
            if name is None or member.get("name", name) != name:
                self.current_roles()  # a newer revision may have added it meanwhile
                yield "cluster/member/remove", {"ID": member["ID"]}

    def _token(self, name: str, password: str) -> str:
        return str(self.post("auth/authenticate", {"name": name, "password": password})["token"])

    def _request(self, method: str, path: str, body: object) -> Mapping[str, Any]:
        def exchange(connected: socket.socket) -> Mapping[str, Any]:
            status, content = Web(connected, self._url, ALLOWED, self.headers).ask(method, path, body)
            response = dict(json.loads(content))
            if status != http.client.OK:
                raise RefusedError(response.get("message") or response["error"])
            return response

        result = member_ask(self._url, self._tls, exchange, product="etcd", port=self._spec.port)
        if isinstance(result, str):
            raise RefusedError(f"{self._url}: {result}")
        return result


def _permission(client: Mapping[str, Any]) -> dict[str, str]:
    prefix = client["prefix"].encode()
    # UTF-8 has no byte 255. From NUL to NUL is etcd's notation for all keys.
    start, end = (prefix, prefix[:-1] + bytes([prefix[-1] + 1])) if prefix else (b"\0", b"\0")
    return {
        "permType": "READ" if client["is_read_only"] else "READWRITE",
        "key": b64encode(start).decode(),
        "range_end": b64encode(end).decode(),
    }
