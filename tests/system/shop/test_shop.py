"""A whole branch from the portal, which survives its providers and its headquarters. ``-s`` shows the times."""

import socket
import time
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.bed.faults import black_hole, dropped
from tests.bed.internet import HEADQUARTERS, HOSTS, OTHER_BRANCH, PUBLIC, SHOP, WEB
from tests.bed.network import add_machines, attach, inside, ip, socket_of
from tests.bed.processes import run
from tests.bed.traffic import seen_as
from tests.support import shop
from tests.support.lan_clients import name_server
from tests.support.lan_router import LanRouter, needs_bird
from tests.support.shop import CAMERA, CAMERA_PORT, PUBLIC_PORT
from tests.support.waiting import PATIENCE_S, wait_until

BACKUP = "203.0.113.6"


def status(operator):
    return operator.get("wan/lan-status/?gateway=b1-gw")


@pytest.fixture
def built(operator):
    shop.build(operator, "b1-gw", {"interface": "lan1"}, {"interface": "lan2"})
    operator.wait(
        lambda: (
            [row["state"] for kind in ("networks", "port_forwards") for row in status(operator)[kind]]
            == ["up"] * 4
        ),
        "the networks and the forward work",
    )
    yield operator
    for host in (SHOP.staff, SHOP.guest, SHOP.camera):
        host.run("ip address flush dev eth0 scope global")


def test_hosts_get_leases_and_names_guests_only_the_internet_and_the_camera_is_public(built):
    with ExitStack() as servers:
        for number in (1, 2):
            servers.enter_context(name_server(socket_of(f"isp{number}", "udp", f"192.168.{number}.1", 53)))
        failures = [partial(black_hole, "isp1")]
        shop.check(
            SHOP,
            wait_until,
            web=WEB,
            hub=HEADQUARTERS,
            hub_host=HOSTS["hq"],
            outside_name="www.example.test",
            providers=failures,
        )
    assert seen_as(SHOP.internet, SHOP.camera, HEADQUARTERS, PUBLIC_PORT, CAMERA_PORT, 10) == WEB
    built.wait(
        lambda: {row["name"] for row in status(built)["leases"]} == {"till", "phone", "camera"}, "the leases"
    )
    built.wait(lambda: {"till", "camera"} <= {row["name"] for row in status(built)["day_hosts"]}, "the usage")
    packet = {
        "site": "b1",
        "source": "10.11.20.9",
        "destination": CAMERA,
        "protocol": "tcp",
        "destination_port": 80,
    }
    (answer,) = built.call("interfaces/queries/inventory.explain_packet", **packet)["devices"]
    assert answer["verdict"] == "dropped"
    assert "reaches only the Internet" in answer["steps"][-1]["message"]


@pytest.mark.long
def test_a_helper_lets_a_tftp_server_answer_from_another_port(built):
    def transfers():
        with (
            SHOP.guest.socket(socket.SOCK_DGRAM) as client,
            socket_of("isp1", "udp", PUBLIC["isp1"], 69) as server,
            socket_of("isp1", "udp", PUBLIC["isp1"]) as sender,
            suppress(TimeoutError),
        ):
            for each in (client, server):
                each.settimeout(1)
            client.sendto(b"\0\1file\0octet\0", server.getsockname())
            peer = server.recvfrom(99)[1]
            for _ in range(2):
                sender.sendto(b"data", peer)
                client.sendto(b"ack", client.recvfrom(99)[1])
            return True
        return False

    shop.join(SHOP.guest, "02:00:00:00:20:07", "phone", wait_until)
    wait_until(
        lambda: seen_as(SHOP.guest, SHOP.internet, WEB) == PUBLIC["isp1"], "the first provider is in use"
    )
    assert not transfers()
    built.submit("/wan/gateways/b1-gw/settings/helpers/", connection_helpers="FTP, tftp pptp")
    wait_until(transfers, "the file arrives")


@contextmanager
def proxied_connection():
    """Yield a staff host's end of an open connection to the Internet."""
    wait_until(lambda: "127.78." in run(*inside("b1-gw", "ss", "-Htln")), "the proxy listens", every_s=0.2)
    with SHOP.internet.socket(socket.SOCK_STREAM) as server, SHOP.staff.socket(socket.SOCK_STREAM) as client:
        for each in (server, client):
            each.settimeout(PATIENCE_S)
        server.listen()
        client.connect((WEB, server.getsockname()[1]))
        with server.accept()[0]:
            yield client


def unplug_the_headquarters_lan(operator):
    def alarms():
        return [row["message"] for row in operator.rows("alarms/?kind=wan.lan_fault")]

    ip("hq-host", "link set eth0 down")
    try:
        wait_until(
            lambda: seen_as(SHOP.staff, SHOP.internet, WEB, wait_s=0.2) == BACKUP, "the backup takes over"
        )
        assert operator.wait(alarms, "an alarm")[0].startswith("hq-gw: lan0 has no carrier.")
    finally:
        ip("hq-host", "link set eth0 up")
        ip("hq-host", "route replace default via 10.20.0.1")


@needs_bird
def test_without_the_portal_a_branch_moves_to_its_second_headquarters_and_then_breaks_out(bed, built):
    operator, staff = built, shop.join(SHOP.staff, "02:00:00:00:01:07", "till", wait_until).address
    shop.join(SHOP.camera, shop.CAMERA_MAC, "ipcam", wait_until)
    add_machines("dc-gw")
    attach("dc-gw", "wan1", f"{BACKUP}/30", "net", "dc", "203.0.113.5")
    bed.enrol("dc-gw", operator.add_device("/wan/sites/add/?standalone", name="dc"))
    operator.call("wan/gateway-routing", gateway="hq-gw", connects_branches=True)
    operator.call("wan/bgp-neighbours", gateway="hq-gw", address=HOSTS["hq"], remote_as=65001)
    operator.change_pair("b1", internet_access="headquarters")
    (end,) = operator.rows("inventory/interfaces/?device=dc-gw")
    for site in ("b1", "b2"):
        operator.submit(
            f"/wan/gateways/{site}-gw/headquarters/add/",
            endpoint=end["id"],
            remote_prefixes="10.20.0.0/24",
        )
    operator.wait_up()
    assert len(operator.states()) == 6

    def wait_for(public, reaches_branch, what):
        began_s = time.monotonic()
        wait_until(lambda: seen_as(SHOP.staff, SHOP.internet, WEB, wait_s=0.2) in public, what)
        if reaches_branch:
            wait_until(
                lambda: seen_as(SHOP.staff, OTHER_BRANCH, HOSTS["b2"], wait_s=0.2) == staff,
                "branches reach each other",
            )
        print(f"{what}: {time.monotonic() - began_s:.1f} s")

    def cut(port):
        return dropped("net", "ip", "forward", f"oifname {port}")

    with (
        TemporaryDirectory() as folder,
        LanRouter(Path(folder), "10.20.0.1").running(inside("hq-host")) as core,
    ):
        wait_for([HEADQUARTERS], True, "the first headquarters is in use")
        wait_until(
            lambda: core.learned() == {"10.11.1.0/24", "10.11.20.0/24", "10.11.30.0/24", "10.12.1.0/24"},
            "it announces the branches",
        )
        wait_until(
            lambda: seen_as(SHOP.internet, SHOP.camera, BACKUP, PUBLIC_PORT, CAMERA_PORT),
            "the backup forwards too",
        )
        with proxied_connection() as client, dropped("net", "inet", "forward", "oifname { portal, hq }"):
            wait_for([BACKUP], True, "the second takes over")
            with pytest.raises(ConnectionResetError):
                client.recv(1)
            wait_until(lambda: not core.learned(), "the first withdraws the branches")
            with cut("dc"):
                wait_for([PUBLIC["isp1"], PUBLIC["isp2"]], False, "local break-out takes over")
        wait_for([HEADQUARTERS], True, "the first returns")
        wait_until(lambda: "10.11.1.0/24" in core.learned(), "it announces the branches again")
    unplug_the_headquarters_lan(operator)
    operator.wait(
        lambda: (status(operator)["active_pair"], status(operator)["is_fallback"]) == ("b1", False),
        "the portal knows",
    )
