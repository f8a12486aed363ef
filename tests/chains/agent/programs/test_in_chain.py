"""Suricata in a chain, with a real agent and the kernel's TCP."""

import os
from pathlib import Path

import pytest

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance
from apps.chains.engine.programs.library import shipped_manifests
from nfvportal.linux.realtime import PRECEDENCE
from tests.chains.agent.attachment.box import SERVER, running_box, specs_of
from tests.chains.agent.foreign_bed import OPEN, with_tool
from tests.support.rack import SERVERS, loops_ensure
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab


def program_chain(**params_by_type: dict[str, object]) -> Chain:
    """Return a chain of shipped programs."""
    types = [shipped_manifests()[slug].nf_type for slug in params_by_type]
    nfs = (
        NfInstance(one.slug, one.slug, one.profile, one.service, params_by_type[one.slug]) for one in types
    )
    return Chain("tested", tuple(nfs), rate_pps=1000)


def blocking(port: object) -> Chain:
    return program_chain(
        suricata_ips={"rules": f'drop udp any any -> any {port} (msg:"port {port}"; sid:1;)'}
    )


@with_tool("suricata")
def test_new_rules_apply_in_place_and_bad_ones_change_nothing(tmp_path: Path, capfd) -> None:
    loops_ensure()
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(blocking(7001), waits_for_samples=False)
        box.wait_passes(port=7002)
        box.transfer(size_bytes=3_000_000)
        assert not box.arrivals(SERVER, 7001)
        if os.geteuid() == 0:
            assert box.priorities()["suricata"] == {(os.SCHED_OTHER, PRECEDENCE)}

        box.deploy(blocking(7002), waits_for_samples=False)
        box.wait_passes(port=7001)
        box.want(specs_of(blocking("99999"), SERVERS[0], epoch=100)[0], "chains.server")
        wait_until(lambda: "portal.rules at line 1" in capfd.readouterr().err, "the rule is rejected")
        box.wait_passes(port=7001)
        assert not box.arrivals(SERVER, 7002)

        states = [state["nfs"]["tested/suricata_ips"] for state in box.events("chains.server.state")]
        assert len({state["pid"] for state in states}) == 1
        wait_until(lambda: box.events("chains.nf_alert")[-1]["signature"] == "port 7002", "it is reported")


@with_tool("nft")
def test_neighbouring_programs_get_different_cpus(tmp_path: Path) -> None:
    loops_ensure()
    nft = CATALOGUE["nftables"]
    nfs = tuple(NfInstance(name, nft.slug, nft.profile, nft.service, {"ruleset": OPEN}) for name in "ab")
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(Chain("tested", nfs, rate_pps=1000))
        box.wait_passes()
        states = box.events("chains.server.state")[-1]["nfs"].values()
        cpus = {cpu for state in states for cpu in os.sched_getaffinity(state["pid"])}
    assert len(cpus) == min(2, len(os.sched_getaffinity(0)))
