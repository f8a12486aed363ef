"""A fault of etcd that a real cluster shows too rarely for a test."""

from base64 import b64encode

from nfvportal.sdk.store.etcd import EtcdBackend
from nfvportal.sdk.store.etcd_gateway import Gateway


def row(revision):
    return {"key": b64encode(b"key").decode(), "mod_revision": str(revision)}


def test_a_watch_skips_events_that_are_older_than_its_snapshot(monkeypatch):
    def stream(*_):
        for revisions in ([251], [255, 256]):
            yield [{"result": {"events": [{"kv": row(revision)} for revision in revisions]}}]

    monkeypatch.setattr(Gateway, "call", lambda *_: {"header": {"revision": "255"}, "kvs": [row(255)]})
    monkeypatch.setattr(Gateway, "stream", stream)
    updates = EtcdBackend({"endpoints": ["http://127.0.0.1:2379"]}).updates("", timeout_s=1)
    assert [update.entries["key"].version for update in updates if update.entries] == [255, 256]
