"""Suricata in a chain, with a real agent and the kernel's TCP."""

import os
from pathlib import Path

import pytest

from apps.chains.agent.hosts.programs.installed import device_manifests
from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance
from nfvportal.datapath.linux.realtime import PRECEDENCE
from tests.bed.inline import SERVER, SERVER_ROLE, running_box
from tests.device.chains.agent.foreign_bed import OPEN, with_tool
from tests.device.chains.agent.programs.program_chain import program_chain
from tests.support.chain_specs import SERVERS, specs_of
from tests.support.waiting import wait_until
from tests.unit.chains.agent.programs.installing import install


def blocking(port: object) -> Chain:
    return program_chain(
        suricata_ips={"rules": f'drop udp any any -> any {port} (msg:"port {port}"; sid:1;)'}
    )


@with_tool("suricata")
def test_new_rules_apply_in_place_and_bad_ones_change_nothing(tmp_path: Path) -> None:
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(blocking(7001), waits_for_samples=False)
        box.wait_passes(port=7002)
        box.transfer(size_bytes=3_000_000)
        assert not box.arrivals(SERVER, 7001)
        if os.geteuid() == 0:
            assert box.priorities()["suricata"] == {(os.SCHED_OTHER, PRECEDENCE)}

        box.deploy(blocking(7002), waits_for_samples=False)
        box.wait_passes(port=7001)
        box.agent.want(SERVER_ROLE, specs_of(blocking("99999"), SERVERS[0], epoch=100)[0])
        wait_until(lambda: "portal.rules at line 1" in box.agent.log(), "the rule is rejected")
        box.wait_passes(port=7001)
        assert not box.arrivals(SERVER, 7002)

        states = [state["nfs"]["tested/suricata_ips"] for state in box.agent.events("chains.server.state")]
        assert len({state["pid"] for state in states}) == 1
        wait_until(
            lambda: box.agent.events("chains.nf_alert")[-1]["signature"] == "port 7002", "it is reported"
        )


@pytest.mark.parametrize("restarts_agent", [False, True])
@with_tool("ip")
@pytest.mark.long(unless=["True"])
def test_a_program_that_broke_is_reported_and_can_be_removed(
    tmp_path: Path, folder: Path, restarts_agent: bool
) -> None:
    flag = folder / "upgraded"
    script = (
        f"[ -e {flag} ] || echo started; until [ -e {flag} ]; do sleep 0.1; done; echo unknown option; exit 1"
    )
    check = {"command": ["test", "!", "-e", str(flag)]}
    install(folder, command=["sh", "-c", script], ready="^started", check=check)
    custom, monitor = device_manifests()["custom"].nf_type, CATALOGUE["monitor"]
    old, new = (
        Chain("tested", (NfInstance(one.slug, one.slug, one.profile, one.service, {}),), rate_pps=1000)
        for one in (custom, monitor)
    )
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(old, waits_for_samples=False)
        wait_until(lambda: box.good_instances() == {"tested/custom"}, "it is accepted")
        flag.touch()
        failure = wait_until(lambda: box.agent.events("chains.nf_failed"), "it is reported")[0]
        assert (failure["nf"], failure["fault"]) == ("custom", "crash")
        assert "exited with code 1: unknown option" in failure["reason"]
        if restarts_agent:
            box.agent.stop()
            box.start()
        # As in a deployment, the server first runs both epochs.
        first, second = box.agent.desired[SERVER_ROLE]["spec"], specs_of(new, SERVERS[0], epoch=100)[0]
        box.agent.want(SERVER_ROLE, first | {key: first[key] + second[key] for key in ("paths", "nfs")})
        wait_until(lambda: "tested/monitor" in box.good_instances(), "the next plan is accepted")
        box.deploy(new)
        box.wait_passes()


@with_tool("nft")
def test_neighbouring_programs_get_different_cpus(tmp_path: Path) -> None:
    nft = CATALOGUE["nftables"]
    nfs = tuple(NfInstance(name, nft.slug, nft.profile, nft.service, {"ruleset": OPEN}) for name in "ab")
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(Chain("tested", nfs, rate_pps=1000))
        box.wait_passes()
        states = box.agent.state(SERVER_ROLE)["nfs"].values()
        cpus = {cpu for state in states for cpu in os.sched_getaffinity(state["pid"])}
    assert len(cpus) == min(2, len(os.sched_getaffinity(0)))
