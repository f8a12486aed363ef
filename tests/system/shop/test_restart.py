"""Hosts do not notice a restart or an update of an agent. ``-s`` shows the gaps."""

import time
import zipfile
from functools import partial

import pytest

from tests.bed.internet import HOSTS, OTHER_BRANCH, SHOP, WEB
from tests.bed.network import inside
from tests.bed.processes import run
from tests.bed.traffic import exchange, longest_gap_s, probing, repeating, session
from tests.support.waiting import wait_until

ENDS = OTHER_BRANCH, SHOP.headquarters_host, HOSTS["hq"]


def wait_proxying():
    for name in ("b2-gw", "hq-gw"):
        wait_until(
            lambda name=name: "127.78." in run(*inside(name, "ss", "-Htln")), "the proxy listens", every_s=0.3
        )


def tunnels():
    return [
        run(*inside(name, "sh", "-c", "cat /sys/class/net/wg*/ifindex; wg show all listen-port"))
        for name in ("b2-gw", "hq-gw")
    ]


@pytest.mark.long
def test_a_proxied_transfer_and_a_ping_continue(bed, operator):
    folder = bed.agent_folder("b2-gw")
    operator.change_pair("b2", has_tcp_proxy=True)
    wait_proxying()
    before = tunnels()
    with (
        session(*ENDS) as ends,
        repeating(partial(exchange, *ends, 10_000), 0.05) as chunks_s,
        probing(*ENDS, 8600, 0.05, is_echoed=True) as pings_s,
        probing(OTHER_BRANCH, SHOP.internet, WEB, 8600, 0.05, is_echoed=True) as break_out_s,
    ):
        assert HOSTS["b2"] in run(*inside("b2-gw", "ss", "-Htn", "state", "established")), "it is proxied"
        start = bed.stop_agent("b2-gw")
        with zipfile.ZipFile(folder / "agent.zip", "a") as archive:
            archive.comment = b"another version"
        start()
        wait_proxying()
        operator.wait_applied("b2-gw")
        assert operator.run_job("inventory/devices/update-agents", {"pause_s": 0}) == {"updated": 1}
        wait_proxying()
        bed.stop_agent("hq-gw")()
        wait_proxying()
        operator.wait_up()
        restarted_s = time.monotonic()
        wait_until(
            lambda: min(chunks_s[-1], pings_s[-1], break_out_s[-1]) > restarted_s, "all traffic continues"
        )
        gaps_s = [longest_gap_s(each) for each in (chunks_s, pings_s, break_out_s)]
    print(
        "longest gaps of the transfer, the ping and break-out: {:.2f} s, {:.2f} s, {:.2f} s".format(*gaps_s)
    )
    assert tunnels() == before, "the tunnels were not rebuilt"
    wait_until(lambda: len(list(folder.glob("state/*/proxy-*.sock"))) == 1, "the old proxies have exited")
    operator.change_pair("b2", has_tcp_proxy=False)
