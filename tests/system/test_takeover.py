"""Branch 2 gets a standby, more networks and a chain. Then its gateways fail, one after the other."""

import html
import re
import signal
import sysconfig
import venv
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib.metadata import version

from tests.bed.agents import FROM_ARCHIVE, new_bed, with_numba
from tests.bed.faults import dropped, unplugged
from tests.bed.internet import SHOP, WEB, shop_company
from tests.bed.network import Host, add_machines, inside, ip, wire
from tests.bed.processes import run
from tests.bed.traffic import exchange, probing, seen_as, session
from tests.support.waiting import wait_until
from tests.support.wheels import give_to_another_python, only_from, write_wheel

FIRST, SECOND = GATEWAYS = "b2-gw", "b2-gw2"
STAFF, GUEST, PHONE = map(Host, ("b2-host", "b2-guests", "b2-phones"))
PAGE, DENIED = f"/wan/gateways/{FIRST}/", 8523


def firewall(port):
    rules = [{"action": "deny", "proto": proto, "dst_port": [port]} for proto in ("tcp", "udp")]
    return {"firewall": {"default": "allow", "rules": rules}}


def switch(name, first_port, interface, address):
    """Turn the machine at the other end of an interface into a switch for both gateways."""
    wire(SECOND, interface, name, "second")
    ip(name, "link add br0 up address 02:00:00:00:00:10 type bridge mcast_snooping 0")
    ip(name, f"address flush dev {first_port}")
    for port in (first_port, "second"):
        ip(name, f"link set {port} master br0")
    ip(name, f"address add {address}/24 dev br0")


def cable():
    add_machines(SECOND, "b2-guests", "b2-phones")
    for number, name in enumerate(("b2-host", "b2-guests", "b2-phones")):
        if number:
            wire(FIRST, f"lan{number}", name, "eth0")
        switch(name, "eth0", f"lan{number}", f"10.12.{number + 1}.10")
        ip(name, f"route add default via 10.12.{number + 1}.1")
    switch("isp3", "down0", "wan1", "192.168.1.1")
    ip(FIRST, "neighbour flush all")
    ip(FIRST, "address add 10.12.1.2/24 dev lan0")
    ip(SECOND, "address add 10.12.1.3/24 dev lan0")
    ip(SECOND, "address add 192.168.1.3/24 dev wan1")
    ip(SECOND, "route add default via 192.168.1.1")


def follow_the_alarm(bed, operator):
    """Run the command of the alarm, after an upgrade of Python. The wheels point at our own libraries."""
    index, environment = bed.portal.folder / "index", bed.agent_folder(SECOND) / "venv"
    for name in ("numba", "hyperscan"):
        write_wheel(index, name, version(name), {f"{name}.pth": sysconfig.get_path("purelib")})
    venv.create(environment, symlinks=True)
    give_to_another_python(environment)
    alarm = operator.wait(
        lambda: next((each for each in operator.alarms() if each.startswith("Packages missing")), ""),
        "the alarm",
    )
    command = alarm.partition("run on the device: ")[2].removeprefix("sudo ")
    log = bed.start(
        SECOND,
        "env",
        "PATH=/usr/sbin:/usr/bin",
        *map("=".join, only_from(index).items()),
        "sh",
        "-c",
        f"{command}; echo ended",
    )
    wait_until(lambda: "ended" in log.read_text(), "the command ends")
    assert "All packages are installed" in log.read_text(), log.read_text()


def text_of(operator, path):
    return html.unescape(re.sub("<[^>]+>", "", operator.page(path)))


def active():
    return [name for name in GATEWAYS if "10.12.1.1/" in run(*inside(name, "ip", "address"))]


def wait_carried_by(name, *hosts):
    wait_until(lambda: active() == [name], f"{name} is active", every_s=0.3)
    for host in hosts:
        wait_until(
            lambda host=host: seen_as(host, SHOP.internet, WEB), "a host reaches the Internet", every_s=0.1
        )


@contextmanager
def nothing_denied_passes():
    with ExitStack() as stack:
        ends = ((STAFF, SHOP.headquarters_host, "10.20.0.10"), (GUEST, SHOP.internet, WEB))
        passed = [stack.enter_context(probing(*each, DENIED)) for each in ends]
        yield
    assert passed == [[], []]


def build(bed, operator):
    cable()
    line = operator.add_device(
        f"{PAGE}change/", does="add", addresses="lan0=10.12.1.1/24 wan1=192.168.1.4/24"
    )
    # The system's Python has no numba.
    bed.enrol(
        SECOND, f"{line} --no-automatic-packages", *FROM_ARCHIVE, *with_numba(), "PATH=/usr/sbin:/usr/bin"
    )
    assert operator.wait_standing_by("b2") == FIRST
    point = {
        "mode": "routed",
        "lan_interface": "lan0",
        "covers_all_networks": "on",
        "skipped_networks": "phones",
    }
    operator.attach(site="b2", name=FIRST, **point)
    operator.wait_attached(FIRST)
    for number, name in enumerate(("guests", "phones"), 1):
        network = {
            "interface": f"lan{number}",
            "address": f"10.12.{number + 1}.1/24",
            "zone": "internet_only",
        }
        operator.call("wan/networks", gateway=FIRST, name=name, **network)
    operator.deploy("site", FIRST, firewall(DENIED))


def check_later_networks_are_inspected_and_keep_their_zones(operator):
    wait_carried_by(FIRST, STAFF, GUEST, PHONE)
    assert not seen_as(GUEST, SHOP.internet, WEB, DENIED)
    assert not seen_as(GUEST, STAFF, "10.12.1.10")
    with probing(PHONE, SHOP.internet, WEB, DENIED) as passed:
        wait_until(lambda: passed, "the network that was left out is not filtered")
    for ends in ((STAFF, GUEST, "10.12.2.10"), (GUEST, SHOP.internet, WEB)):
        with session(*ends) as both:
            for _ in range(100):  # enough for flow offload
                exchange(*both, 30_000)
    assert "skip this chain: phones." in text_of(operator, "/chains/site/")


def check_a_standby_without_its_chain_blocks_only_the_inspected_networks(bed, operator):
    operator.wait(
        lambda: re.search(
            "would block the traffic of lan0, lan1,.* install-packages", text_of(operator, PAGE)
        ),
        "a warning",
    )
    with nothing_denied_passes():
        with unplugged("b2-host", "eth0"):
            wait_carried_by(SECOND, PHONE)
        assert not seen_as(STAFF, SHOP.internet, WEB)
        assert not seen_as(GUEST, SHOP.internet, WEB)
        follow_the_alarm(bed, operator)
        operator.wait_attached(SECOND)
        wait_carried_by(SECOND, STAFF, GUEST)


def check_a_session_survives_the_loss_of_all_uplinks_and_of_the_agent(bed, operator):
    operator.wait(lambda: "not authenticated" not in text_of(operator, PAGE), "the gateways have a tunnel")
    wait_until(
        lambda: all(
            re.search(r"169\.254\.191\.\d:3780", run(*inside(name, "ss", "-Huln"))) for name in GATEWAYS
        ),
        "conntrackd listens only in the tunnel",
    )
    operator.wait(lambda: "synchronised" in text_of(operator, PAGE), "conntrackd works")
    with nothing_denied_passes(), session(GUEST, SHOP.internet, WEB) as ends:
        exchange(*ends)
        with dropped("isp3", "bridge", "input", "iifname second ether type ip"):
            wait_carried_by(FIRST, STAFF, GUEST)
            exchange(*ends)
        bed.stop_agent(FIRST, signal.SIGKILL)
        wait_carried_by(SECOND, STAFF, GUEST)
        exchange(*ends)
    wait_until(
        lambda: not re.search(r"wg\d|10\.12\.2\.1/", run(*inside(FIRST, "ip", "address"))),
        "the gateway without an agent has given up its tunnels and networks",
    )


def check_a_change_is_deployed_while_the_first_gateway_is_offline(operator):
    operator.wait(lambda: re.search(rf"{SECOND}\s+active", text_of(operator, PAGE)), "the portal knows")
    operator.run_job("chains/chains/site/remove")
    operator.deploy("changed", FIRST, firewall(DENIED + 1))
    assert seen_as(GUEST, SHOP.internet, WEB, DENIED, wait_s=10)
    assert not seen_as(GUEST, SHOP.internet, WEB, DENIED + 1)
    operator.wait(lambda: operator.get("chains/chains/changed/latency/")["newest"], "counters")
    assert not operator.rows("audit?action=inventory.event_rejected")


def check_revoking_one_gateway_changes_the_sites_key_and_revoking_both_ends_its_tunnels(bed, operator):
    def revoke(name):
        (row,) = (row for row in operator.rows("inventory/devices/") if row["name"] == name)
        operator.submit(f"/devices/{row['id']}/revoke/", is_sure="on")

    def keys():
        return {key for (key,) in bed.portal.ask("SELECT public_key FROM wan_tunnelend")}

    def is_connected():
        return seen_as(STAFF, SHOP.headquarters_host, "10.20.0.10", wait_s=3)

    before = keys()
    revoke(FIRST)
    operator.wait(lambda: len(keys() ^ before) == 2 and is_connected(), "a new key works")
    revoke(SECOND)
    # The hub shows as applied until the portal has computed its new state.
    operator.wait(lambda: not is_connected(), "the tunnels end")
    operator.wait_applied("hq-gw")
    assert not is_connected()


def test_a_site_with_a_chain_survives_takeovers():
    times = {"STANDBY_HOLD_DOWN_S": "12", "STANDBY_PREEMPT_S": "5", "STANDBY_AGENT_TIMEOUT_S": "10"}
    with new_bed(partial(shop_company, sites=["b2"]), **times) as bed:
        operator = bed.operator
        build(bed, operator)
        check_later_networks_are_inspected_and_keep_their_zones(operator)
        check_a_standby_without_its_chain_blocks_only_the_inspected_networks(bed, operator)
        check_a_session_survives_the_loss_of_all_uplinks_and_of_the_agent(bed, operator)
        check_a_change_is_deployed_while_the_first_gateway_is_offline(operator)
        check_revoking_one_gateway_changes_the_sites_key_and_revoking_both_ends_its_tunnels(bed, operator)
