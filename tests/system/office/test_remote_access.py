"""People connect to the office with ``wg-quick``, and dynamic DNS keeps its name on the working line."""

import pytest

from tests.bed.bind import NAME, SECRET, name_server_start
from tests.bed.faults import black_hole
from tests.bed.internet import WEB
from tests.bed.laptops import Laptop, access_set_up, device_add, downloaded
from tests.bed.network import Host, on, socket_of
from tests.bed.offices import host_of, public, wait_uplinks
from tests.bed.traffic import connects, exchange, passes, receive, seen_as, session, transfer
from tests.support.foreign import missing_tool
from tests.support.form_pages import FormPage
from tests.support.lan_clients import resolve
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(bool(missing_tool("wg-quick")), reason="wireguard-tools is not installed")
GATEWAY, SERVER = "paris-gw", Host("paris-host")


def connect(operator, laptop, file):
    operator.wait_applied(GATEWAY)
    laptop.connect(file)


def wait_reaches(laptop, port=443):
    wait_until(lambda: connects(laptop.name, SERVER.name, host_of("paris"), port), f"{laptop.name} is let in")


def device_of(operator, owner):
    return operator.row("wan/remote-devices", {"owner": owner})


def renewed(operator, owner):
    page = operator.fill(f"/wan/vpn-devices/{device_of(operator, owner)['id']}/", renew="")[1]
    return downloaded(page)


def test_a_person_reaches_one_server_until_the_device_is_revoked(bed, operator):
    ann, bob, server = Laptop(bed, "ann", 1), Laptop(bed, "bob", 2), host_of("paris")
    access_set_up(operator, GATEWAY, public("paris", 1), "ann", "bob")
    files = [device_add(operator.browser, GATEWAY, "ann", destination=server, services="tcp:443,8000-8010")]
    connect(operator, ann, files[0])
    wait_reaches(ann)
    assert resolve(socket_of("ann", "udp"), ann.name_server, "www.example", 5) == WEB
    assert not connects("ann", SERVER.name, server, 22)
    assert not any(connects("ann", GATEWAY, each, 22) for each in (ann.name_server, "10.11.1.1"))

    # The other line answers too. Bob has no rule yet.
    file = device_add(operator.browser, GATEWAY, "bob").replace(public("paris", 1), public("paris", 2))
    connect(operator, bob, file)
    wait_until(lambda: resolve(socket_of("bob", "udp"), bob.name_server, "www.example"), "bob is connected")
    assert not connects("bob", SERVER.name, server, 443)
    operator.call("wan/people-groups", name="staff", members=["bob"])
    rules = [*operator.row("wan/zone-policies", "paris")["rules"], "allow group:staff to network:lan"]
    operator.change(
        "wan/zone-policies", "paris", rules=[*rules, "allow person:ann to network:lan tcp:32768-65535"]
    )
    wait_reaches(bob)
    assert not connects("bob", "ann", ann.address, 443)
    # The rules work before the portal hears that they do. Until then, every device is shown as pending.
    operator.wait_applied(GATEWAY)
    shown = operator.wait(lambda: (row := device_of(operator, "ann"))["rx_bytes"] and row, "ann is shown")
    assert (shown["state"], shown["origin"]) == ("connected", ann.public)

    with (
        transfer("bob", SERVER.name, server) as (download, _),
        session(ann.host, SERVER, server) as (near, far),
    ):
        exchange(near, far)
        operator.submit(f"/wan/vpn-devices/{shown['id']}/", revoke="")
        operator.wait_applied(GATEWAY)
        assert (passes(near, far), passes(far, near)) == (False, False)
        receive(download, 1_000_000)

    # A new key leaves the former one until the last device has a new file.
    with session(bob.host, SERVER, server) as ends:
        FormPage(operator.browser, f"/wan/gateways/{GATEWAY}/remote-access/key/").save()
        operator.wait_applied(GATEWAY)
        exchange(*ends)
    connect(operator, bob, file := renewed(operator, "bob"))
    wait_reaches(bob)
    assert ":31821" in file
    assert ":31820" not in on(GATEWAY, "ss -Huln")

    on(GATEWAY, "ip link delete nfvremote-1")
    wait_until(lambda: "allowed ips" in on(GATEWAY, "wg show"), "the agent restores the interface")
    bob.connect()
    wait_reaches(bob)

    # The gateway ends a device by its own clock.
    bed.portal.ask("UPDATE wan_remotedevice SET issued_at = now() - interval '1 day' + interval '4 s'")
    operator.change("wan/remote-access", {"gateway": GATEWAY}, lifetime_days=1)
    wait_until(lambda: not connects("bob", SERVER.name, server, 443, wait_s=2), "bob's device expires")
    assert device_of(operator, "bob")["state"] == "expired"
    assert operator.alarms() == []


def published():
    return resolve(socket_of("net", "udp"), WEB, NAME)


@pytest.mark.skipif(bool(missing_tool("ddclient") or missing_tool("named")), reason="needs ddclient and BIND")
def test_a_device_follows_the_name_to_the_other_line(bed, operator):
    name_server_start(bed)
    addresses = [f"wan{line}={public('paris', line)}" for line in (1, 2)]
    operator.call("wan/gateway-routing", gateway=GATEWAY, public_addresses=addresses)
    path, values = (
        f"/wan/gateways/{GATEWAY}/dynamic-dns/",
        {"name": NAME, "protocol": "nsupdate", "server": WEB},
    )
    FormPage(operator.browser, path).save(**values, login="office", password="d3Jvbmch")
    error = operator.wait(
        lambda: operator.rows("wan/dynamic-dns")[0]["report"].get("error"), "the update fails"
    )
    assert "BADSIG" in error
    FormPage(operator.browser, path).save(password=SECRET)
    wait_until(lambda: published() == public("paris", 1), "the name is on the first line")

    carol = Laptop(bed, "carol", 3)
    assert FormPage(operator.browser, f"/wan/gateways/{GATEWAY}/remote-access/").values["endpoint"] == [NAME]
    access_set_up(operator, GATEWAY, NAME, "carol", is_full_tunnel="on")
    connect(operator, carol, device_add(operator.browser, GATEWAY, "carol", destination="any"))
    wait_reaches(carol)
    assert seen_as(carol.host, Host("web"), WEB) in (public("paris", 1), public("paris", 2))
    with black_hole("paris-isp1"):
        wait_until(lambda: published() == public("paris", 2), "the name is on the second line")
        wait_until(
            lambda: public("paris", 2) in on("net", f"getent ahostsv4 {NAME}"), "the cached address expires"
        )
        carol.connect()
        wait_reaches(carol)
    wait_uplinks(operator, "paris", wan1="up", wan2="up")
    wait_until(lambda: published() == public("paris", 1), "the name returns")
