"""A gateway with a chain, and the agent of release 0.11.0."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from functools import partial

import pytest

from apps.wan.selectors.bonding import BONDING_FIELDS
from nfvportal import __version__
from nfvportal.datapath.plane.jit.directory import cache_directory
from tests import CHECKOUT
from tests.bed.faults import dropped
from tests.bed.network import PORTAL_ADDRESS, Host, ip, on
from tests.bed.traffic import exchange, mirrored, repeating, session
from tests.support.waiting import wait_until
from tests.system.chain_checks import CLOSED, DENY, OPEN
from tests.system.upgrades.old_agents import archive_build
from tests.unit.compatibility.history import has_release, release_extract

RELEASE = "2019441"
RELEASE_KERNELS = CHECKOUT / ".pytest_cache" / "release-kernels"
GATEWAY, HOST, HEADQUARTERS = "b2-gw", "10.12.1.10", "10.20.0.10"
pytestmark = pytest.mark.skipif(not has_release(RELEASE), reason="needs a full clone")


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    """The arguments that start an agent from the release's archive."""
    source = tmp_path_factory.mktemp("release")
    release_extract(RELEASE, source, "nfvportal", "apps", "pyproject.toml", "manage.py")
    archive_build(source, folder := source / "device")
    variables = {"PYTHONPATH": str(folder / "agent.zip"), "NFV_CACHE_DIR": str(source / "kernels")}
    # The agent would compile at a low priority, which takes very long beside other tests.
    subprocess.run(
        [sys.executable, "-m", "apps.chains.agent.fast.warming"],
        env=os.environ | variables | {"NUMBA_OPT": "0", "NFV_CACHE_DIR": str(RELEASE_KERNELS)},
        cwd=folder,
        check=True,
    )
    for kernels in (RELEASE_KERNELS, cache_directory()):
        shutil.copytree(kernels, source / "kernels", dirs_exist_ok=True)
    return {"cwd": folder, **variables}


def deploy_firewall(operator):
    operator.attach(site="b2", name=GATEWAY, mode="routed", lan_interface="lan0", wan_interface="wan1")
    operator.wait_attached(GATEWAY)
    operator.deploy("branch", GATEWAY, {"firewall": {"default": "allow", "rules": [DENY]}})


def wait_version(operator, version):
    operator.wait(
        lambda: operator.row("inventory/devices", GATEWAY)["agent_version"] == version, f"{version} connects"
    )


def store_as_transparent(bed):
    """Leave in the database and on the gateway what that release has accepted."""
    bed.portal.ask("UPDATE chains_attachmentpoint SET mode = 'transparent'")
    path = bed.agent_folder(GATEWAY) / "desired.json"
    roles = json.loads(path.read_text())
    roles["chains.classifier"]["spec"]["mode"] = "transparent"
    roles["chains.classifier"]["revision"] -= 1
    path.write_text(json.dumps(roles))


def is_bridged():
    """Whether a LAN host answers the provider's ARP request."""
    ip("isp-a", f"neighbour flush to {HOST}")
    mirrored("isp-a", HOST, OPEN)
    return "lladdr" in ip("isp-a", f"neighbour show to {HOST}")


def assert_routed_and_filtered(operator):
    operator.wait_attached(GATEWAY)
    wait_until(lambda: mirrored("b2-host", HEADQUARTERS, OPEN), "the open port answers")
    assert mirrored("b2-host", HEADQUARTERS, CLOSED) == ""
    assert not is_bridged()
    assert "promiscuity 0" in ip(GATEWAY, "-d link show wan1")
    operator.wait_rows("alarms?state=open", "must not be bridged")


def test_the_bridge_ends_before_the_agent_is_updated(bed, operator, old, request):
    """A transparent attachment point bridges the gateway's LAN to a provider."""
    bed.serve("hq-host", "mirror")
    ip("isp-a", "address add 10.12.1.99/24 dev br0")
    request.addfinalizer(lambda: ip("isp-a", "address del 10.12.1.99/24 dev br0"))
    deploy_firewall(operator)

    start = bed.stop_agent(GATEWAY, signal.SIGINT)
    store_as_transparent(bed)
    try:
        with dropped(GATEWAY, "ip", "output", f"ip daddr {PORTAL_ADDRESS}"):
            start(**old)
            wait_until(is_bridged, "the old agent bridges")
        wait_version(operator, "0.11.0")
        assert_routed_and_filtered(operator)
    finally:
        bed.stop_agent(GATEWAY)
        start()
    wait_version(operator, __version__)
    assert_routed_and_filtered(operator)


def test_a_proxied_transfer_and_a_chain_survive_an_update_and_its_rollback(bed, operator, old):
    def begin_transfer(version):
        """Each agent has its own proxy process, so each gets a connection."""
        wait_version(operator, version)
        operator.wait_applied(GATEWAY)
        wait_until(lambda: mirrored("b2-host", HEADQUARTERS, OPEN), "the open port answers")
        assert mirrored("b2-host", HEADQUARTERS, CLOSED) == ""
        ends = wait_until(proxied_session, "a connection is proxied", every_s=1)
        return traffic.enter_context(repeating(partial(exchange, *ends, 10_000), 0.1))

    def proxied_session():
        ends = traffic.enter_context(session(Host("b2-host"), Host("hq-host"), HEADQUARTERS))
        return on(GATEWAY, f"ss -Htn dport = {ends[0].getsockname()[1]}").strip() and ends

    archive = old["cwd"] / "agent.zip"
    previous = archive.read_bytes()
    bed.serve("hq-host", "mirror")
    operator.change_pair("b2-hq", has_tcp_proxy=True, **dict.fromkeys(BONDING_FIELDS, True))
    start = bed.stop_agent(GATEWAY, signal.SIGINT)
    start(**old)
    try:
        wait_version(operator, "0.11.0")
        deploy_firewall(operator)
        with ExitStack() as traffic:
            transfers = [begin_transfer("0.11.0")]
            assert operator.run_job("inventory/devices/update-agents", {"pause_s": 0}) == {"updated": 1}
            transfers.append(begin_transfer(__version__))
            bed.stop_agent(GATEWAY)
            archive.write_bytes(previous)  # as the agent's unit does
            start(**old)
            transfers.append(begin_transfer("0.11.0"))
            now_s = time.monotonic()
            wait_until(
                lambda: all(max(each, default=0) > now_s for each in transfers), "all transfers continue"
            )
    finally:
        bed.stop_agent(GATEWAY)
        archive.write_bytes(previous)
        start()
    wait_version(operator, __version__)
