"""An office takes IPv6 from both providers by pages. The pages follow a new prefix."""

import json

from tests.bed.dhcpv6 import delegating, needs_dhcpv6
from tests.bed.faults import black_hole
from tests.bed.network import ip
from tests.bed.offices import host_of
from tests.bed.portal import INTERNET_TARGETS
from tests.bed.traffic import connection, connects
from tests.support.waiting import wait_until
from tests.system.office.paris import FORMS, GATEWAY, HOST, explained, page, tab

FIRST, SECOND, RENUMBERED = "2001:db8:a::/56", "2001:db8:b::/56", "2001:db8:c::/56"
SERVER = "2001:db8:ff::6"  # each provider has it


def source_at(provider):
    with connection(HOST, provider, SERVER, 443, wait_s=0.1) as (_, far):
        return far and far.getpeername()[0]


@needs_dhcpv6
def test_delegation_failover_an_open_port_and_a_new_prefix(operator):
    def status():
        rows = operator.get(f"wan/lan-status/?gateway={GATEWAY}")
        return {
            each["name"]: (each["state"], each["prefix"])
            for each in rows["delegations"] + rows["ipv6_subnets"]
        }

    with (
        delegating("paris-isp1", down0=(GATEWAY, "wan1")) as first,
        delegating("paris-isp2", down0=(GATEWAY, "wan2")) as second,
    ):
        for provider, name, prefix in ((first, "paris-isp1", FIRST), (second, "paris-isp2", SECOND)):
            ip(name, f"address replace {SERVER} dev lo")
            provider.delegate(down0=prefix)
        ip(HOST, "token set ::25 dev eth0")
        network = operator.row("wan/networks", {"gateway": GATEWAY, "name": "lan"})
        page(operator, f"{FORMS}/networks/{network['id']}/").save(ipv6_subnet=2)
        wait_until(lambda: source_at("paris-isp1") == "2001:db8:a:2::25", "the host has IPv6")
        operator.wait(lambda: status().get("wan1") == ("unknown", FIRST), "nothing has checked it")
        operator.change(
            "wan/wan-settings", {"gateway": GATEWAY}, internet_targets=[*INTERNET_TARGETS, SERVER]
        )
        expected = {"wan1": ("up", FIRST), "wan2": ("up", SECOND), "lan": ("up", "2001:db8:a:2::/64")}
        operator.wait(lambda: status() == expected, "the portal knows the prefixes")

        mac = json.loads(ip(HOST, "-json link show eth0"))[0]["address"]
        host = {"mac": mac, "address": host_of("paris"), "name": "mail"}
        page(operator, f"{FORMS}/reservations/add/").save(
            **host, ipv6_suffix="::25", ipv6_open_ports="25/tcp"
        )
        wait_until(lambda: connects("paris-isp2", HOST, "2001:db8:b:2::25", 25), "the port is open")
        assert "2001:db8:a:2::25, 2001:db8:b:2::25" in tab(operator, "security")
        inbound = {"source": SERVER, "destination": "2001:db8:b:2::25"}
        assert explained(operator, **inbound, destination_port=25)["verdict"] == "forwarded"
        assert (
            explained(operator, **inbound | {"destination": "2001:db8:a:2::25"}, destination_port=25)[
                "verdict"
            ]
            == "forwarded"
        )
        assert explained(operator, **inbound, destination_port=22)["verdict"] == "dropped"

        reservation = operator.row("wan/dhcp-reservations", {"mac": mac})
        with connection("paris-isp2", HOST, "2001:db8:b:2::25", 25):
            form = page(operator, f"{FORMS}/reservations/{reservation['id']}/")
            assert f"{SERVER} 2001:db8:a:2::25 tcp:25" in form.send(ipv6_open_ports="").text

        with black_hole("paris-isp1"):
            wait_until(lambda: source_at("paris-isp2") == "2001:db8:b:2::25", "IPv6 fails over")
            outbound = {"source": "2001:db8:a:2::25", "destination": SERVER, "destination_port": 443}
            operator.wait(
                lambda: "2001:db8:b:2::25" in str(explained(operator, **outbound)), "so does the explanation"
            )

        first.delegate(down0=RENUMBERED)
        operator.wait(lambda: "2001:db8:c:2::/64" in tab(operator, "lan"), "the page follows")
        wait_until(lambda: connects("paris-isp1", HOST, "2001:db8:c:2::25", 25), "so does the open port")
        page(operator, f"{FORMS}/networks/{network['id']}/").save(ipv6_subnet="")
        wait_until(lambda: "2001:db8" not in ip(GATEWAY, "-6 address"), "the gateway gives the prefix up")
        operator.delete(f"wan/dhcp-reservations/{reservation['id']}")
