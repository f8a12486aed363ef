"""Two branches behind NAT find each other. ``bench wan --only peers`` has the times."""

import pytest

from tests.bed.direct import ROUTING, no_direct_path, wait_removed, wait_shown
from tests.bed.faults import black_hole, dropped, portal_frozen
from tests.bed.laptops import Laptop, access_set_up, device_add
from tests.bed.network import Host, ip, on
from tests.bed.offices import expose, headquarters_make, host_of, office_add, ordinary_nat, public
from tests.bed.traffic import connects, exchange, probing, receive, session, transfer
from tests.support.form_pages import FormPage
from tests.support.waiting import wait_until

LYON, NICE = Host("lyon-host"), Host("nice-host")
PROVIDERS = {f"{name}-isp{line}": f"192.168.{line}.2" for name in ("lyon", "nice") for line in (1, 2)}


@pytest.fixture(scope="module", autouse=True)
def branches(file_bed):
    office_add(file_bed, "lyon")
    headquarters_make(file_bed)
    for each in PROVIDERS:
        ordinary_nat(each)
    for name in ("lyon", "nice"):  # a busy test machine stalls for longer than the default 30 ms
        file_bed.operator.change_pair(name, probe_interval_ms=100, probe_multiplier=10, hold_max_s=2)


def calling():
    return probing(LYON, NICE, host_of("nice"), 7001, every_s=0.1, is_echoed=True)


@pytest.fixture
def call(bed):
    """Datagrams between the branches, which the headquarters connects with every default."""
    routing = bed.operator.row("wan/gateway-routing", ROUTING)["id"]
    FormPage(bed.operator.browser, f"/config/objects/wan.gateway_routing/{routing}/").save(
        connects_branches="on"
    )
    with calling():
        yield


def is_direct():
    """Whether both branches route into the direct tunnel."""
    ways = (("lyon", "nice"), ("nice", "lyon"))
    routes = (
        ip(f"{own}-gw", f"route get {host_of(other)} from {host_of(own)} iif lan0") for own, other in ways
    )
    return all("nfvdirect" in each for each in routes)


def without_transit():
    return dropped("paris-gw", "inet", "forward", "")


def test_traffic_takes_the_direct_path_while_it_works_and_nothing_would_inspect_it(bed, operator, call):
    wait_shown(operator, "direct")
    with session(LYON, NICE, host_of("nice")) as ends:
        with without_transit(), transfer("lyon-host", "nice-host", host_of("nice")) as (download, _):
            receive(download, 500_000)
            exchange(*ends)
        with no_direct_path():
            exchange(*ends)
            wait_shown(operator, "via headquarters", "has failed")
        wait_shown(operator, "direct")
        with portal_frozen(bed.portal), without_transit():
            exchange(*ends)
        with black_hole("lyon-isp1"):
            exchange(*ends)
            wait_until(
                lambda: public("lyon", 2) in on("nice-gw", "wg show nfvdirect endpoints"), "the other line"
            )
            wait_shown(operator, "direct")
        wait_until(
            lambda: public("lyon", 1) in on("nice-gw", "wg show nfvdirect endpoints"), "the first line"
        )
        wait_shown(operator, "direct")

        # A branch's own rules apply as before, and those of the headquarters end the shortcut.
        for site, port in (("nice", 23), ("paris", 24)):
            assert is_direct()
            operator.call("wan/zone-policies", name=site, rules=[f"deny sites to any tcp:{port}"])
            operator.call("wan/lan-settings", gateway=f"{site}-gw", zone_policy=site)
            wait_until(
                lambda port=port: not connects("lyon-host", "nice-host", host_of("nice"), port, 2), "a denial"
            )
        wait_shown(operator, "via headquarters", "deny sites to any tcp:24")
        exchange(*ends)
        operator.change("wan/gateway-routing", ROUTING, direct_tunnels="always")
        wait_shown(operator, "direct")
        assert connects("lyon-host", "nice-host", host_of("nice"), 24, 5)
        exchange(*ends)


@pytest.mark.long
def test_nats_that_change_ports(bed, operator):
    def rebuilt(lyon, nice):
        operator.change("wan/gateway-routing", ROUTING, connects_branches=True, direct_tunnels="off")
        wait_removed(operator)
        for name, options in {"lyon-isp1": lyon, "nice-isp1": nice}.items():
            ordinary_nat(name, options) if options else expose(name, PROVIDERS[name])
        operator.change("wan/gateway-routing", ROUTING, direct_tunnels="uninspected")

    with calling():
        rebuilt("random", "random")
        wait_shown(operator, "via headquarters", "get no answer")
        with session(LYON, NICE, host_of("nice")) as ends:
            exchange(*ends)
        rebuilt("random", "")  # it forwards all ports, but also sends from random ones
        wait_shown(operator, "direct")
        rebuilt("to :20000-20999", "to :21000-21999")  # another port, but one for all destinations
        wait_shown(operator, "direct")
    wait_removed(operator)


def test_a_person_at_the_headquarters_reaches_a_branch(bed, operator):
    operator.change("wan/gateway-routing", ROUTING, connects_branches=False)
    access_set_up(operator, "paris-gw", public("paris", 1), "dora")
    file = device_add(operator.browser, "paris-gw", "dora", destination="site:lyon")
    operator.wait_applied("paris-gw")
    Laptop(bed, "dora", 4).connect(file)
    wait_until(lambda: connects("dora", "lyon-host", host_of("lyon"), 443), "dora reaches lyon")
    assert not connects("dora", "nice-host", host_of("nice"), 443)
