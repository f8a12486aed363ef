"""A gateway with a chain, and the agent of release 0.12.0."""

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

from apps.wan.bonding.portal.selectors import BONDING_FIELDS
from apps.wan.formats.gateway_spec import parse_gateway_spec
from nfvportal import __version__
from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.portal.inventory.held import HELD
from tests import CHECKOUT
from tests.bed.network import Host, on
from tests.bed.traffic import exchange, mirrored, repeating, session
from tests.support.waiting import wait_until
from tests.system.chain_checks import CLOSED, DENY, OPEN
from tests.system.upgrades.old_agents import archive_build
from tests.unit.compatibility.history import has_release, release_extract

RELEASE = "9164936d"
RELEASE_KERNELS = CHECKOUT / ".pytest_cache" / "release-kernels"
GATEWAY, HOST, HEADQUARTERS = "b2-gw", "10.12.1.10", "10.20.0.10"
HOLD_MAX_S = 17
pytestmark = [pytest.mark.skipif(not has_release(RELEASE), reason="needs a full clone"), pytest.mark.long]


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


def is_waiting(operator):
    return operator.role_states(operator.device_id(GATEWAY))["wan.gateway"] == f"incomplete: {HELD}"


def saved_hold_max_s(bed):
    saved = json.loads((bed.agent_folder(GATEWAY) / "desired.json").read_text())
    (pair,) = parse_gateway_spec(saved["wan.gateway"]["spec"])
    return pair.spec.hold_down.max_s


def wait_version(operator, version):
    operator.wait(
        lambda: operator.row("inventory/devices", GATEWAY)["agent_version"] == version, f"{version} connects"
    )


def test_a_held_gateway_forwards_and_its_connections_survive_the_update_and_a_rollback(bed, operator, old):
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
    deploy_firewall(operator)
    start = bed.stop_agent(GATEWAY, signal.SIGINT)
    start(**old)
    try:
        with ExitStack() as traffic:
            transfers = [begin_transfer("0.12.0")]
            operator.change_pair("b2-hq", hold_max_s=HOLD_MAX_S)
            operator.wait_rows("alarms?state=open", "is too old")
            operator.wait(lambda: is_waiting(operator), "the change waits")
            assert saved_hold_max_s(bed) != HOLD_MAX_S
            assert mirrored("b2-host", HEADQUARTERS, OPEN)

            assert operator.run_job("inventory/devices/update-agents", {"pause_s": 0}) == {"updated": 1}
            transfers.append(begin_transfer(__version__))
            assert saved_hold_max_s(bed) == HOLD_MAX_S

            bed.stop_agent(GATEWAY)
            archive.write_bytes(previous)  # as the agent's unit does
            start(**old)
            transfers.append(begin_transfer("0.12.0"))
            now_s = time.monotonic()
            wait_until(
                lambda: all(max(each, default=0) > now_s for each in transfers), "all transfers continue"
            )
    finally:
        bed.stop_agent(GATEWAY)
        archive.write_bytes(previous)
        start()
    wait_version(operator, __version__)
