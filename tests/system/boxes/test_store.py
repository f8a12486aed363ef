"""The example's block list at three sites, whose firewalls are also the members of both kinds of cluster."""

import html
import json
import os
import re
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

from nfvportal.sdk import Store
from tests import CHECKOUT
from tests.bed.agents import TRAFFIC
from tests.bed.network import PREFIX, run, shop_wire
from tests.support.nf_packages import Environment
from tests.support.store_bed import ETCD, succeeds
from tests.support.waiting import wait_until
from tests.system.boxes.test_chains import BOX, OPEN, seen_as, submit, wait_ready
from tests.system.sites.test_nf_packages import rows_with, variables

SITES, BACKENDS = {"fw1": 61, "fw2": 62, "fw3": 63}, ("etcd", "raft")


@contextmanager
def stopped(portal):
    """Freeze every process of a portal, parents first."""
    with ExitStack() as stack:
        pids = [portal.process.pid]
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
                stack.callback(os.kill, pid, signal.SIGCONT)
            pids += map(int, run("ps", "-o", "pid=", "--ppid", str(pid), may_fail=True).split())
        yield


def passing_sites():
    with ThreadPoolExecutor() as pool:
        return sum(pool.map(lambda site: bool(seen_as(f"{site}-client", OPEN, "10.1.0.20")), SITES))


def enrol_firewalls(operator, environment):
    for site, number in SITES.items():
        shop_wire(site, number)
        run("ip", "-n", f"{PREFIX}{site}", "link", "set", "lo", "up")
        operator.start(f"{site}-web", sys.executable, str(TRAFFIC), "mirror")
        page = submit(operator, "/chains/classifiers/add/", **BOX | {"site": site, "name": site})
        line = html.unescape(re.search(r'data-enrolment="[^"]+">([^<]+)<', page)[1])
        operator.join(site, line, *variables(environment.python))
    return [wait_ready(operator, site) for site in SITES]


def deploy_cluster(operator, backend, path):
    members = [{"device": site, "address": f"10.255.7.{100 + number}"} for site, number in SITES.items()]
    operator.post(
        "/api/v1/cluster/deployments/",
        {"name": backend, "backend": backend, "members": members, "is_protected": False},
    )
    limits = {"prefix": "blocklist/"} if backend == "etcd" else {}
    _, client = operator.post(
        "/api/v1/cluster/clients/", {"cluster": backend, "name": "firewalls", "allows_nfs": True, **limits}
    )
    path.write_bytes(operator.post(f"/api/v1/cluster/clients/{json.loads(client)['id']}/connection/", {})[1])


def test_the_block_list_reaches_all_sites_while_the_portal_is_stopped(operator, tmp_path):
    environment = Environment(tmp_path / "python")
    environment.install(CHECKOUT / "examples/block_list")
    environment.python.with_name("etcd").symlink_to(ETCD)
    devices = enrol_firewalls(operator, environment)
    for backend in BACKENDS:
        deploy_cluster(operator, backend, tmp_path / backend)
    for backend in BACKENDS:
        with Store(tmp_path / backend) as store:
            wait_until(
                lambda: succeeds(store.items, "blocklist/"), f"{backend} serves its client", every_s=0.3
            )
    nfs = [{"name": one, "type": "block_list", "params": {"store": f"{one}/firewalls"}} for one in BACKENDS]
    for site in SITES:
        rows_with(operator, "chains/nf-types/", "block_list")
        operator.post(
            "/api/v1/chains/chains/", {"name": site, "attachment": site, "rate_pps": 100, "nfs": nfs}
        )
        operator.run_job(f"chains/plans/{operator.run_job(f'chains/chains/{site}/plan')['plan']}/apply")
    wait_until(lambda: passing_sites() == len(SITES), "traffic passes an empty list")
    page = operator.browser.request("GET", f"/devices/{devices[0]}/")[2].decode()
    assert "store:etcd/firewalls" in page
    assert json.loads((tmp_path / "etcd").read_text())["password"] not in page

    with stopped(operator.portal):
        for backend in BACKENDS:
            script = str(environment.python), "-m", "nfvportal_block_list", str(tmp_path / backend)
            run(*script, "add", "10.1.0.8/30", "--reason", "scanner")
            wait_until(lambda: passing_sites() == 0, f"all sites drop the client, through {backend}")
            assert run(*script, "list") == "10.1.0.8/30 scanner\n"
            run(*script, "remove", "10.1.0.8/30")
            wait_until(lambda: passing_sites() == len(SITES), "all sites pass it again")

    for site, device in zip(SITES, devices, strict=True):
        operator.run_job(f"chains/chains/{site}/remove")
        submit(operator, f"/chains/classifiers/{device}/remove/")
    for row in operator.browser.rows("/api/v1/cluster/deployments/"):
        status, _, body = operator.browser.request(
            "DELETE", f"/api/v1/cluster/deployments/{row['id']}/", etag="*"
        )
        assert status < 300, body
    operator.wait_up()
