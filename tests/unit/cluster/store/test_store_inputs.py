"""Connection files, arguments, and the example NF without a cluster."""

import json
import runpy

import pytest

from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk import Store, StoreView, VersionConflictError
from nfvportal.sdk.nf import Packet, Verdict
from nfvportal.sdk.store.contract import Entry, Update
from tests import CHECKOUT

ETCD = {"backend": "etcd", "endpoints": ["https://127.0.0.1:1"]}
BlockList = runpy.run_path(str(CHECKOUT / "examples/block_list/nfvportal_block_list/nf.py"))["BlockList"]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"version": 2}, "needs a newer nfvportal"),
        ({"backend": "consul"}, "must be one of etcd, raft"),
        ({"endpoints": []}, "endpoints: must be a list"),
        ({"endpoints": ["127.0.0.1:1"]}, "must be URLs"),
        ({"ca_certificate": "é"}, "not in PEM format"),
        ({"backend": "raft"}, "must be IPv4 addresses"),
        ({"backend": "raft", "endpoints": ["127.0.0.1:1"]}, "key: must be 64"),
    ],
)
def test_a_bad_connection_file_is_explained(tmp_path, fields, message):
    (path := tmp_path / "client.json").write_text(json.dumps(ETCD | fields), encoding="utf-16")
    with pytest.raises(InvalidInputError, match=message):
        Store(path)


def test_a_put_of_none_is_not_a_delete():
    with pytest.raises(InvalidInputError, match="value: must be text"):
        StoreView("", {}).put("a", None)


def test_a_feed_yields_the_newest_state_of_each_key_once():
    view = StoreView("a/", {"a/old": "1", "b/other": "2"})
    feed = view.watch()
    assert dict(feed) == {"a/old": ("1", 1)}
    view.put("a/brief", "")
    view.delete("a/brief")
    view.delete("a/old")
    version = view.put("a/new", "3").result()
    assert isinstance(view.put("a/new", "4", if_version=0).exception(), VersionConflictError)
    assert dict(feed) == {"a/old": None, "a/new": ("3", version)}
    assert dict(feed) == {}


def test_the_block_list_matches_networks_of_both_families():
    keys = ("203.0.113.0/25", "10.0.0.1", "2001:db8::/32", "typo")
    nf = BlockList({"store": "c/f"}, views={"c/f": {f"blocklist/{key}": "" for key in keys}})
    addresses = ["203.0.113.127", "10.0.0.1", "2001:db8::1", "203.0.113.128", "::10.0.0.1"]
    for field in ("ip_src", "ip_dst"):
        assert [one for one in addresses if nf.process(Packet(**{field: one})) is Verdict.DROP] == addresses[
            :3
        ]
    assert nf.counters == {"blocked_packets": 6, "invalid_entries": 1}
    with pytest.raises(RuntimeError, match="call it in setup"):
        nf.open_store("store")


def test_a_snapshot_yields_its_changes_in_the_order_of_their_versions():
    snapshot = Update({"a": Entry("", 6), "b": Entry("", 5)}, is_snapshot=True)
    assert [change.key for change in snapshot.apply({"gone": Entry("", 1)})] == ["gone", "b", "a"]
