"""The upgrade of a gateway whose transparent attachment point bridges its LAN to a provider."""

import json
import os
import signal
import subprocess
import sys

import pytest

from tests.bed.faults import dropped
from tests.bed.network import PORTAL_ADDRESS, ip
from tests.bed.traffic import mirrored
from tests.support.waiting import wait_until
from tests.system.chain_checks import CLOSED, DENY, OPEN
from tests.unit.compatibility.history import has_release, release_extract

RELEASE = "2019441"
GATEWAY, HOST, HEADQUARTERS = "b2-gw", "10.12.1.10", "10.20.0.10"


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


@pytest.mark.skipif(not has_release(RELEASE), reason="needs a full clone")
def test_the_bridge_ends_before_the_agent_is_updated(bed, operator, tmp_path, request):
    release_extract(RELEASE, tmp_path, "nfvportal", "apps", "pyproject.toml", "manage.py")
    old = {"PYTHONPATH": str(tmp_path), "PYTHONSAFEPATH": "1", "NFV_CACHE_DIR": str(tmp_path / "kernels")}
    # The agent would compile at a low priority, which takes very long beside other tests.
    subprocess.run(
        [sys.executable, "-m", "apps.chains.agent.fast.warming"],
        env=os.environ | old | {"NUMBA_OPT": "0"},
        check=True,
    )
    bed.serve("hq-host", "mirror")
    ip("isp-a", "address add 10.12.1.99/24 dev br0")
    request.addfinalizer(lambda: ip("isp-a", "address del 10.12.1.99/24 dev br0"))
    operator.attach(site="b2", name=GATEWAY, mode="routed", lan_interface="lan0", wan_interface="wan1")
    operator.wait_attached(GATEWAY)
    operator.deploy("branch", GATEWAY, {"firewall": {"default": "allow", "rules": [DENY]}})

    start = bed.stop_agent(GATEWAY, signal.SIGINT)
    store_as_transparent(bed)
    try:
        with dropped(GATEWAY, "ip", "output", f"ip daddr {PORTAL_ADDRESS}"):
            start(**old)
            wait_until(is_bridged, "the old agent bridges")
        operator.wait(
            lambda: operator.row("inventory/devices", GATEWAY)["agent_version"] == "0.11.0", "it connects"
        )
        assert_routed_and_filtered(operator)
    finally:
        bed.stop_agent(GATEWAY)
        start()
    operator.wait(
        lambda: operator.row("inventory/devices", GATEWAY)["agent_version"] != "0.11.0", "it is updated"
    )
    assert_routed_and_filtered(operator)
