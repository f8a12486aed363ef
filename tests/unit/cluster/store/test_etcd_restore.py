"""A client that keeps running while its etcd is replaced by one with a shorter log, as a restore does."""

import json
from contextlib import closing, contextmanager

import pytest

from nfvportal.sdk import Store, StoreAccessError, StoreUnavailableError
from nfvportal.sdk.store.etcd import EtcdBackend
from nfvportal.sdk.store.etcd_gateway import Gateway
from tests.support.etcd import free_port, member_run
from tests.support.store_requests import succeeds
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.slow
LOGIN = {"user": "root", "password": "secret"}


@contextmanager
def etcd(url, writes):
    peer = f"http://127.0.0.1:{free_port()}"
    with member_run("a", url, peer, f"a={peer}", "--bcrypt-cost=4") as member:
        with Store({"backend": "etcd", "endpoints": [url]}, timeout_s=PATIENCE_S) as store:
            wait_until(lambda: succeeds(store.get, "count"), "etcd has a leader")
            for count in range(1, writes + 1):
                store.put("count", str(count))
        member.post("/v3/auth/user/add", {"name": "root", "password": "secret"})
        member.post("/v3/auth/user/grant", {"user": "root", "role": "root"})
        member.post("/v3/auth/enable", {})
        yield


def test_a_client_logs_in_again_and_its_watch_starts_anew():
    url = f"http://127.0.0.1:{free_port()}"
    with closing(EtcdBackend({"endpoints": [url], **LOGIN})) as backend:
        with etcd(url, writes=200):
            updates = backend.updates("", PATIENCE_S)
            assert next(updates).entries["count"].value == "200"
        with etcd(url, writes=1):
            assert backend.get("count", PATIENCE_S).value == "1"
            with pytest.raises(StoreUnavailableError, match="restored to an earlier revision"):
                list(updates)


def test_a_request_keeps_its_token_when_another_thread_drops_it(monkeypatch):
    url, reuse = f"http://127.0.0.1:{free_port()}", Gateway._reuse

    def dropping(gateway, endpoint):
        gateway._token = ""
        return reuse(gateway, endpoint)

    with etcd(url, writes=1), closing(EtcdBackend({"endpoints": [url], **LOGIN})) as backend:
        monkeypatch.setattr(Gateway, "_reuse", dropping)
        assert backend.get("count", PATIENCE_S).value == "1"


def test_a_connection_file_is_read_again_unless_it_is_invalid(tmp_path):
    url, path = f"http://127.0.0.1:{free_port()}", tmp_path / "client.json"
    path.write_text(json.dumps({"backend": "etcd", "endpoints": [url], "user": "root", "password": "old"}))
    with etcd(url, writes=1), Store(path, timeout_s=PATIENCE_S) as store:
        with pytest.raises(StoreAccessError):
            store.get("count")
        for content in (json.dumps({"backend": "etcd", "endpoints": [url], **LOGIN}), '{"backend": "et'):
            path.write_text(content)
            assert store.get("count").value == "1"
