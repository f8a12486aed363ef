"""Versions, and so lock tokens, after repeated restores by the etcd on ``PATH``."""

import os
import time
from contextlib import contextmanager
from itertools import pairwise
from subprocess import DEVNULL, Popen

import pytest

from apps.cluster.agent.server.old_etcd_revision import revision_raise
from apps.cluster.agent.server.snapshots import FOLDER, VERSIONS_PER_S, Snapshots
from apps.cluster.agent.server.spec import ServerSpec
from nfvportal.datapath.linux.commands import run_command
from nfvportal.lab.programs import find_etcd
from nfvportal.sdk import Store
from tests.support.etcd import free_port
from tests.support.store_requests import succeeds
from tests.support.waiting import wait_until

TOOL_WITH_BUMP = """#!/bin/sh
case "$*" in
*--help) echo --data-dir --bump-revision ;;
*status*) echo '{"revision": 1000000007}' ;;
*) mkdir "${4#--data-dir=}"; echo "$*" >"${4#--data-dir=}/arguments" ;;
esac
"""


def restored(root, snapshot, revision):
    """Return the new data directory."""
    spec = ServerSpec(
        "shared", "etcd", revision, "m1", free_port() - 1, {"m1": "127.0.0.1"}, {}, False, (), "", {}, "", (),
        restore_from=snapshot,
    )  # fmt: skip
    Snapshots(root, spec.token).restore(spec, root / str(revision))
    return root / str(revision)


@contextmanager
def served(data):
    url, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    command = [
        find_etcd(), "--name", "m1", "--data-dir", data, "--listen-peer-urls", peer, "--listen-client-urls", url,
        "--advertise-client-urls", url, "--heartbeat-interval", "10", "--election-timeout", "100",
    ]  # fmt: skip
    with Popen(command, stderr=DEVNULL) as server, Store({"backend": "etcd", "endpoints": [url]}) as store:
        try:
            wait_until(lambda: succeeds(store.get, "any"), "etcd serves")
            yield store, url
        finally:
            server.kill()


@pytest.mark.slow
def test_lock_tokens_rise_through_restores_of_the_same_and_of_older_snapshots(tmp_path):
    folder, tokens = tmp_path / FOLDER / "shared", []
    folder.mkdir(parents=True)

    def use(data, name):
        """Return the keys that the cluster starts with. Leave a snapshot, and issue tokens before and after it."""
        with served(data) as (store, url):
            keys = {*store.items("app/")}
            store.put(f"app/{name}", "x" * 5000)
            for _ in range(2):
                if len(tokens) % 2:
                    run_command(["etcdctl", "--endpoints", url, "snapshot", "save", f"{folder}/{name}.db"])
                with store.lock("lock") as lock:
                    tokens.append(lock.token)
        return "".join(sorted(key[-1] for key in keys))

    use(tmp_path / "first", "a")
    # Each restore is a revision of the deployment, and these follow each other as closely as possible.
    steps = enumerate([("a", "b"), ("a", "c"), ("c", "d"), ("a", "e")], int(time.time()))
    found = [use(restored(tmp_path, f"{source}.db", revision), name) for revision, (source, name) in steps]
    assert found == ["a", "a", "ac", "a"]
    assert all(earlier < later for earlier, later in pairwise(tokens)), tokens
    assert tokens[-1] < 2**53, "exact in any JSON parser"


def test_a_newer_tool_is_asked_for_the_difference_to_the_snapshot(tmp_path, monkeypatch):
    (tmp_path / FOLDER / "shared").mkdir(parents=True)
    (tmp_path / FOLDER / "shared/a.db").touch()
    (tmp_path / "etcdutl").write_text(TOOL_WITH_BUMP)
    (tmp_path / "etcdutl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    arguments = (restored(tmp_path, "a.db", 5000) / "arguments").read_text().split()
    assert arguments[-2:] == [f"--bump-revision={5000 * VERSIONS_PER_S - 1000000007}", "--mark-compacted"]


@pytest.mark.parametrize("content", [b"", bytes(20_000), b"\xff" * 20_000])
def test_a_database_of_another_format_is_left_alone(tmp_path, content):
    (tmp_path / "db").write_bytes(content)
    with pytest.raises(OSError, match="unknown format"):
        revision_raise(tmp_path / "db", 1)
    assert (tmp_path / "db").read_bytes() == content
