"""A deployed etcd cluster through a rotation and a restore, with a script that runs throughout."""

import json
import shutil
import threading
import time
from contextlib import contextmanager

import pytest

from apps.cluster.agent.server.process import ServerProcess
from apps.cluster.models import Deployment, DeploymentClient
from nfvportal.portal.alarms.models import Alarm
from nfvportal.sdk import Store
from nfvportal.sdk.store.contract import StoreUnavailableError, UncertainWriteError
from tests.device.cluster.etcd_requests import NO_CONNECTION, expect, request, wait_monitored
from tests.support.consensus import API, NAMES, deployed
from tests.support.devices import desired_spec
from tests.support.store_requests import succeeds
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.django_db, pytest.mark.long]


class Script:
    """Writes numbered keys, as the manual says, and keeps a copy of them through a watch."""

    def __init__(self, path):
        self.store, self.written, self.watched, self.failures = Store(path), [], {}, []
        self.is_over = False

    def write(self):
        while not self.is_over:
            try:
                self.store.put(key := f"app/{len(self.written)}", "x")
            except (UncertainWriteError, StoreUnavailableError):
                continue
            except Exception as error:
                self.failures.append(error)
            else:
                self.written.append(key)
            time.sleep(0.1)

    def watch(self):
        for key, entry in self.store.watch("app/"):
            self.watched[key] = entry

    def wait_works(self):
        count = len(self.written)
        wait_until(lambda: len(self.written) > count + 1, "the script writes")
        wait_until(lambda: self.watched.get(self.written[count + 1]), "its watch sees the write")


@contextmanager
def running_script(path):
    script = Script(path)
    threads = [threading.Thread(target=job) for job in (script.write, script.watch)]
    for thread in threads:
        thread.start()
    try:
        yield script
    finally:
        script.is_over = True
        script.store.close()
        for thread in threads:
            thread.join()


def snapshots_take(service):
    """Return the status once every device has a new snapshot."""
    service.wait(lambda status: {one["device"] for one in status["snapshots"]} == {*NAMES}, "scheduled ones")
    known = service.post(f"{service.url}snapshot/")["snapshots"]
    service.wait(lambda status: len(status["snapshots"]) == len(known) + 3, "requested ones")
    return service.api.get(f"{service.url}status/").json()


def rotate(service, script, path):
    old, (member,) = json.loads(path.read_text()), desired_spec("m1", "cluster.server")["servers"]
    service.post(f"{service.url}start-rotation/")
    service.wait(lambda status: status["rotation"] == "clients" and status["is_ready"], "new files are ready")
    script.wait_works()
    new = service.post(f"{API}clients/{DeploymentClient.objects.get().pk}/connection/")
    path.write_text(json.dumps(new))
    service.post(f"{service.url}finish-rotation/")
    service.wait(lambda status: not status["rotation"] and status["is_ready"], "the rotation is over")
    script.wait_works()
    assert script.failures == []
    assert {*script.written} <= script.store.items("app/").keys()

    files = member["certificates"]
    retired = [
        (old["client_certificate"], old["client_key"], 2379),
        (files["server.crt"], files["server.key"], 2379),
        (files["peer.crt"], files["peer.key"], 2380),
    ]
    for address in service.addresses.values():
        for certificate, key, port in retired:
            stale = new | {"client_certificate": certificate, "client_key": key}
            assert request(stale, address, "/version", port=port) == NO_CONNECTION
        for user, password in (("root", member["secret"]), (old["user"], old["password"])):
            expect(
                "authentication failed", new | {"user": user, "password": password}, address, "range", key="a"
            )


def restore(service, script, snapshot, keys):
    old = {name: service.folder(name) for name in NAMES}
    for name in ("m2", "m3"):
        service.stop_agent(name)
        service.kill(name)
    body = {"device": "m1", "snapshot": snapshot, "confirmation": "shared"}
    started_s = time.monotonic()
    service.post(f"{service.url}restore/", body)
    service.wait(lambda status: status["members"][0]["state"] == "running", "m1 has founded the cluster")
    count = len(script.written)
    service.wait(lambda _: len(script.written) > count, "m1 admits clients")
    script.wait_works()
    print(f"the script wrote {time.monotonic() - started_s:.1f} s after the restore")
    assert script.failures == []
    assert keys <= script.store.items("app/").keys()
    assert script.store.get("app/later") is None
    wait_until(lambda: script.watched["app/later"] is None, "the watch sees that the key is gone")
    wait_monitored(service, ["m1+1"])
    assert Alarm.objects.get(key__endswith="/absent").words.startswith(
        "These devices have not joined the cluster: m2 and m3"
    )

    # The old majority returns, and cannot reach the portal.
    for name in ("m2", "m3"):
        service.start_agent(name)
    wait_until(lambda: all((old[name] / "fenced").exists() for name in ("m2", "m3")), "both are fenced")
    assert not any(ServerProcess(folder).pid() for folder in old.values())
    assert all((folder / "data/member/snap/db").exists() for folder in old.values())

    # One reconnects and joins as a new member. The other is gone for good.
    service.stop_agent("m3")
    shutil.rmtree(service.root / "m3")
    service.add_device("m4")
    service.wait(lambda status: str(status["members"]).count("'running'") == 2, "m2 has joined")
    service.post(f"{service.url}replace/", {"member": "m3", "device": "m4"})
    service.wait_ready()
    script.wait_works()


def test_a_script_runs_through_a_rotation_and_the_restore_of_an_older_snapshot(tmp_path):
    path = tmp_path / "script.json"
    with deployed("etcd", tmp_path) as service:
        path.write_text(json.dumps(service.connection("script", prefix="app/")))
        with running_script(path) as script:
            script.wait_works()
            keys = {*script.written}
            snapshot = next(
                one["name"] for one in snapshots_take(service)["snapshots"] if one["device"] == "m1"
            )
            wait_until(
                lambda: succeeds(script.store.put, "app/later", "x"), "a key is newer than the snapshot"
            )
            rotate(service, script, path)
            restore(service, script, snapshot, keys)
        service.change("patch", service.url, {"snapshots_kept": 1})
        service.post(f"{service.url}snapshot/")
        service.wait(lambda status: len(status["snapshots"]) == 3, "older snapshots are deleted")
        assert Deployment.objects.get().secrets.keys() == {"ca_key", "secret"}
