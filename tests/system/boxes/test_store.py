"""The example's block list at three sites, whose firewalls are also the members of both kinds of cluster."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from nfvportal.lab.programs import find_etcd
from nfvportal.sdk import Store
from tests import CHECKOUT
from tests.bed.agents import with_packages
from tests.bed.boxes import BOX_WEB, cable_box, enrol_box
from tests.bed.faults import portal_frozen
from tests.bed.processes import run
from tests.bed.traffic import mirrored
from tests.support.nf_packages import Environment
from tests.support.store_requests import succeeds
from tests.support.waiting import wait_until

pytestmark = pytest.mark.long

SITES, BACKENDS = ("fw1", "fw2", "fw3"), ("etcd", "raft")


def passing_sites():
    with ThreadPoolExecutor() as pool:
        return sum(pool.map(lambda site: bool(mirrored(f"{site}-client", BOX_WEB)), SITES))


def enrol_firewalls(bed, environment):
    for site in SITES:
        bed.serve(f"{site}-web", "mirror")
        enrol_box(bed, site, *with_packages(environment.python))
    return [bed.operator.wait_attached(site) for site in SITES]


def deploy_cluster(operator, backend, members, path):
    operator.post(
        "cluster/deployments/",
        {"name": backend, "backend": backend, "members": members, "is_protected": False},
    )
    limits = {"prefix": "blocklist/"} if backend == "etcd" else {}
    client = operator.post(
        "cluster/clients/", {"cluster": backend, "name": "firewalls", "allows_nfs": True, **limits}
    )
    path.write_text(json.dumps(operator.call(f"cluster/clients/{client['id']}/connection")))


def test_the_block_list_reaches_all_sites_while_the_portal_is_stopped(bed, operator, tmp_path):
    environment = Environment(tmp_path / "python")
    bed.outside(environment.install, CHECKOUT / "examples/block_list")
    environment.python.with_name("etcd").symlink_to(find_etcd())
    members = [{"device": site, "address": cable_box(site)} for site in SITES]
    devices = enrol_firewalls(bed, environment)
    for backend in BACKENDS:
        deploy_cluster(operator, backend, members, tmp_path / backend)
    for backend in BACKENDS:
        with Store(tmp_path / backend) as store:
            operator.wait(lambda: succeeds(store.items, "blocklist/"), f"{backend} serves its client")
    nfs = [{"name": one, "type": "block_list", "params": {"store": f"{one}/firewalls"}} for one in BACKENDS]
    for site in SITES:
        operator.wait_rows("chains/nf-types/", "block_list")
        operator.post("chains/chains/", {"name": site, "attachment": site, "rate_pps": 100, "nfs": nfs})
        operator.apply(site)
    wait_until(lambda: passing_sites() == len(SITES), "traffic passes an empty list")
    page = operator.browser.request("GET", f"/devices/{devices[0]}/")[2].decode()
    assert "store:etcd/firewalls" in page
    assert json.loads((tmp_path / "etcd").read_text())["password"] not in page

    with portal_frozen(bed.portal):
        for backend in BACKENDS:
            script = str(environment.python), "-m", "nfvportal_block_list", str(tmp_path / backend)
            run(*script, "add", "10.1.0.8/30", "--reason", "scanner")
            wait_until(lambda: passing_sites() == 0, f"all sites drop the client, through {backend}")
            assert run(*script, "list") == "10.1.0.8/30 scanner\n"
            run(*script, "remove", "10.1.0.8/30")
            wait_until(lambda: passing_sites() == len(SITES), "all sites pass it again")

    for site, device in zip(SITES, devices, strict=True):
        operator.run_job(f"chains/chains/{site}/remove")
        operator.detach(device)
    for row in operator.rows("cluster/deployments/"):
        operator.delete(f"cluster/deployments/{row['id']}")
