"""Requests to a deployed etcd cluster."""

import json
import re
from base64 import b64decode, b64encode
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPSConnection

from apps.cluster.agent.drivers.connection import tls_context
from apps.cluster.agent.drivers.values import Access
from apps.cluster.models import Cluster
from apps.cluster.services.readings import clusters_read
from tests.support.consensus import API
from tests.support.waiting import wait_until

NO_CONNECTION = {"message": "no connection"}


def _connection(file, address, port):
    tls = tls_context(Access(file["ca_certificate"], file["client_certificate"], file["client_key"]))
    return HTTPSConnection(address, port, context=tls, timeout=10)


def request(file, address, path, body=None, token="", port=2379):
    with closing(_connection(file, address, port)) as connection:
        try:
            headers = {"Authorization": token} if token else {}
            connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
            return json.load(connection.getresponse())
        except (OSError, HTTPException):
            return NO_CONNECTION


def kv(file, address, verb, **fields):
    """Return the value that was read, "ok" for a write, or the error."""
    response = {"token": ""}
    if file["user"]:
        login = {"name": file["user"], "password": file["password"]}
        response = request(file, address, "/v3/auth/authenticate", login)
    if "token" in response:
        body = {name: b64encode(text.encode()).decode() for name, text in fields.items()}
        response = request(file, address, f"/v3/kv/{verb}", body, response["token"])
    return (
        b64decode(response["kvs"][0]["value"]).decode()
        if "kvs" in response
        else response.get("message", "ok")
    )


@contextmanager
def watching(file, address, key):
    """Yield the stream of an open watch. Each line is a response."""
    login = {"name": file["user"], "password": file["password"]}
    headers = {"Authorization": request(file, address, "/v3/auth/authenticate", login)["token"]}
    body = json.dumps({"create_request": {"key": b64encode(key.encode()).decode()}})
    with closing(_connection(file, address, 2379)) as connection:
        connection.request("POST", "/v3/watch", body, headers)
        stream = connection.getresponse()
        assert json.loads(stream.readline())["result"]["created"]
        yield stream


def expect(pattern, *arguments, **fields):
    """Repeat a request until it has this result; an election may interrupt any."""

    def matches():
        print(result := kv(*arguments, **fields))
        return re.search(pattern, result)

    wait_until(matches, pattern, every_s=0.2)


def wait_monitored(service, names):
    """Wait until the portal shows these members and a leader; return the leader."""
    state = {}

    def is_shown(_):
        clusters_read()
        state.update(service.api.get(f"{API}clusters/{Cluster.objects.get().pk}/state/").json())
        voters = [one["name"] for one in state["members"] if not one["is_learner"] and not one["problem"]]
        return state["leader"] in names and voters == sorted(names)

    service.wait(is_shown, "the portal monitors the cluster")
    return state["leader"]
