"""REST calls that add and change clusters."""

from apps.cluster.models import Cluster
from tests.support.consensus import API
from tests.support.people import session_client


def members(*names):
    return [{"device": name} for name in names]


def send(admin, method, path, body=None):
    headers = {} if method == "post" else {"If-Match": admin.get(API + path)["ETag"]}
    return getattr(admin, method)(API + path, body, content_type="application/json", headers=headers)


URL = "/api/v1/cluster/clusters/"


def _enter(kind: str, endpoints: list[str], **fields: str) -> Cluster:
    body = {"name": kind, "kind": kind, "endpoints": endpoints, **fields}
    answer = session_client("admin").post(URL, body, content_type="application/json")
    assert answer.status_code == 201, answer.content
    return Cluster.objects.get(name=kind)
