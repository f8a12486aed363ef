"""The SDK against real clusters of both backends, healthy and under kills and cuts."""

import math
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from random import Random

import pytest

from nfvportal.sdk import (
    Entry,
    LockTimeoutError,
    Store,
    StoreUnavailableError,
    UncertainWriteError,
    VersionConflictError,
)
from tests.bed.faults import dropped
from tests.bed.members import NAMES, Members, isolated
from tests.bed.network import HERE, private_namespaces
from tests.device.cluster.agent.raft_bed import Histories
from tests.support.examples import repetitions
from tests.support.store_requests import succeeds
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.cluster.agent.linearizability import Operation

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("nft"), reason="needs root and nftables"),
]


@pytest.fixture(scope="module", params=["etcd", "raft"])
def cluster(request, tmp_path_factory):
    with private_namespaces(), Members(tmp_path_factory.mktemp("store"), backend=request.param) as members:
        for name in NAMES:
            members.server_start(name)
        yield members


@pytest.fixture
def store(cluster):
    with Store(cluster.connection(), timeout_s=PATIENCE_S) as store:
        wait_until(lambda: succeeds(store.put, "ready", "yes"), "the cluster takes writes")
        yield store


def test_compare_and_set_and_prefixes(store):
    first = store.put("é/a", "", if_version=0)
    with pytest.raises(VersionConflictError) as conflict:
        store.put("é/a", "lost", if_version=0)
    assert conflict.value.current == store.get("é/a") == ("", first)
    longest = "🔥" * 8192
    second = store.put("é/a", longest, if_version=first)
    store.put("é0", "just after the prefix")
    assert store.items("é/") == {"é/a": (longest, second)}
    assert store.items().keys() >= {"ready", "é/a", "é0"}
    with pytest.raises(VersionConflictError):
        store.delete("é/a", if_version=first)
    store.delete("é/a", if_version=second)
    store.delete("é/a")
    with pytest.raises(VersionConflictError, match="does not exist"):
        store.put("é/a", "lost", if_version=second)
    assert store.put("é/a", "again") > second


def test_a_watch_sees_an_expiry_which_a_renewed_lock_outlasts(store):
    version, changes = store.put("w/kept", "1", ttl_s=3), store.watch("w/")
    assert next(changes) == ("w/kept", ("1", version))
    version = store.put("w/kept", "2")
    assert next(changes) == ("w/kept", ("2", version))

    def take_lock():
        with store.lock("lock") as second:
            return second.token

    with ThreadPoolExecutor() as pool, store.lock("lock", ttl_s=3) as first:
        waiting = pool.submit(take_lock)
        store.put("w/brief", "3", ttl_s=3)
        assert next(changes).entry.value == "3"
        assert next(changes) == ("w/brief", None)
        with pytest.raises(LockTimeoutError), store.lock("lock", wait_s=0):
            pass
        assert first.is_held
        assert not waiting.done()
    assert not first.is_held
    assert waiting.result() > first.token
    assert (store.get("lock"), store.get("w/kept").value) == (None, "2")


def test_lost_responses_make_a_write_uncertain_and_end_a_lock(cluster, store):
    with Store(cluster.connection(), timeout_s=0.3) as hasty, store.lock("lost", ttl_s=1) as lock:
        wait_until(lambda: succeeds(hasty.put, "warm", ""), "the client is connected")
        with dropped(HERE, "inet", "input", ""):
            with pytest.raises(UncertainWriteError):
                hasty.put("unconfirmed", "applied", if_version=0)
            with Store(cluster.connection(), timeout_s=0.3) as late, pytest.raises(StoreUnavailableError):
                late.put("unsent", "")
            wait_until(lambda: not lock.is_held, "the holder gives up")
        assert wait_until(lambda: store.get("unconfirmed"), "the write is applied").value == "applied"
        assert store.get("unsent") is None
        successor = store.put("lost", "another holder")
        assert not lock.is_held
    assert store.get("lost").version == successor


def record(connection, histories, seed):
    """Read, write and compare-and-set. A write that is reported as failed is left out, so nobody may ever read it."""
    rng, known = Random(seed), {}
    with Store(connection, timeout_s=0.5) as store:
        for number in count():
            if histories.is_over:
                return
            time.sleep(0.01)
            key, kind, value = rng.choice(["h/x", "h/y"]), rng.randrange(3), f"{seed}-{number}"
            expected, version = known.get(key, ("", 0)) if kind == 2 else (None, None)
            history, began_s = histories.by_key[key], time.monotonic()
            try:
                if kind:
                    known[key] = Entry(value, store.put(key, value, if_version=version))
                    history.append(Operation(began_s, time.monotonic(), value, expected))
                    continue
                seen = store.get(key)
            except VersionConflictError as conflict:
                seen = conflict.current
            except UncertainWriteError:
                history.append(Operation(began_s, math.inf, value, expected))
                continue
            except StoreUnavailableError:
                continue
            known[key] = seen or Entry("", 0)
            history.append(Operation(began_s, time.monotonic(), saw=known[key].value))


@pytest.mark.long(unless=["raft"])
def test_histories_stay_linearizable_and_watches_catch_up_under_kills_and_cuts(cluster, store):
    histories, watched = Histories(), {}
    histories.by_key.update({"h/x": [], "h/y": []})

    def watch():
        for key, entry in store.watch("h/"):
            assert key not in watched or entry.version > watched[key].version
            watched[key] = entry

    def progress():
        goal = histories.count() + 60
        wait_until(lambda: histories.count() >= goal, "clients are served")

    with ThreadPoolExecutor(5) as pool:
        watcher = pool.submit(watch)
        clients = [pool.submit(record, cluster.connection(seed % 3), histories, seed) for seed in range(4)]
        try:
            for _ in range(repetitions(1, long=5)):
                progress()
                for name in NAMES:  # one of them is the leader
                    with isolated(name):
                        progress()
                for killed in (["m1"], ["m2"], ["m3"], NAMES):
                    cluster.kill(*killed)
                    for name in killed:
                        cluster.server_start(name)
                    progress()
            histories.is_over = True
            for client in clients:
                client.result()
            wait_until(lambda: watcher.done() or watched == store.items("h/"), "the watch catches up")
        finally:
            histories.is_over = True
            store.close()
    watcher.result()
    assert any(one.ended_s == math.inf for history in histories.by_key.values() for one in history)
    assert histories.wrong_keys() == []
