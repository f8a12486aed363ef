"""No packet of a routed attachment point passes without its chain, whatever else the kernel does with it."""

from apps.chains.agent.classifier.attachment.rules import TABLE
from nfvportal.datapath.linux.commands import run_command
from tests.bed.inline import CLIENT, CLIENT_6, DENIED_PORT, ROLE, SERVER, SERVER_6, running_box
from tests.device.chains.agent.attachment.inline_chain import FIREWALL, NAT, PUBLIC, nft
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import in_namespace, ip
from tests.support.waiting import wait_until


def tc(words):
    return run_command(["tc", *words.split()])


def shape(interface):
    ip("link add shaper up type ifb")
    tc(f"qdisc replace dev {interface} clsact")
    tc(f"filter add dev {interface} ingress u32 match u32 0 0 action mirred egress redirect dev shaper")


def wait_error(box, text):
    wait_until(lambda: text in box.agent.state(ROLE)["attachment"]["error"], f"it reports: {text}")


@in_namespace
def test_shaped_downloads_pass_the_chain_and_are_dropped_without_the_diversion(tmp_path):
    with running_box(tmp_path, is_router=True) as box:
        box.deploy(chain_of(FIREWALL, NAT), waits_for_samples=False)
        shape("wan0")
        box.wait_passes()
        assert (box.transfer(), box.transfer(SERVER_6)) == (PUBLIC, CLIENT_6)
        assert box.arrivals(CLIENT, is_inbound=True) == box.arrivals(CLIENT_6, is_inbound=True) == []
        assert "packets 0 " in nft(f"list counters table inet {TABLE}")
        box.agent.stop()
        nft(f"flush chain netdev {TABLE} to_lan")
        assert box.arrivals(CLIENT, is_inbound=True) == []
        assert "packets 0 " not in nft(f"list counters table inet {TABLE}")


@in_namespace
def test_packets_that_a_lan_shaper_takes_past_the_classifier_are_dropped_and_reported(tmp_path):
    with running_box(tmp_path, is_router=True) as box:
        box.deploy(chain_of(FIREWALL), waits_for_samples=False)
        box.wait_passes()
        shape("lan0")
        assert box.arrivals(SERVER, DENIED_PORT) == []
        wait_error(box, "missed the classifier")
        tc("qdisc delete dev lan0 clsact")
        wait_until(lambda: "nfvc-lan" in tc("filter show dev lan0 egress"), "the filter is repaired")


@in_namespace
def test_an_interface_that_takes_no_egress_filter_stays_closed_beside_a_shaper(tmp_path):
    with running_box(tmp_path, is_router=True) as box:
        tc("qdisc add dev lan0 ingress")
        shape("wan0")
        box.deploy(chain_of(FIREWALL), waits_for_samples=False)
        wait_error(box, "with `clsact`")
        assert box.arrivals(CLIENT, is_inbound=True) == []
