"""The standby of an office takes over its IPsec peer and its remote devices."""

import pytest

from tests.bed.agents import new_bed
from tests.bed.faults import unplugged
from tests.bed.ipsec import needs_strongswan
from tests.bed.laptops import Laptop, access_set_up, device_add
from tests.bed.network import add_machines, attach, ip, wire
from tests.bed.offices import host_of, one_office, public
from tests.bed.partner import (
    ADDRESS,
    HOST,
    NETWORK,
    OFFICE,
    PARTNER,
    SERVER,
    allow,
    partner_firewall,
    peer_add,
)
from tests.bed.traffic import seen_as
from tests.support.waiting import wait_until

SECOND, SECOND_ADDRESS = "paris-gw2", "203.0.113.70"


def add_standby(bed, host):
    """The host's machine becomes the LAN's switch."""
    add_machines(SECOND)
    attach(SECOND, "wan1", f"{SECOND_ADDRESS}/30", "net", "second", "203.0.113.69")
    wire(SECOND, "lan0", "paris-host", "second")
    ip("paris-host", "link add br0 up type bridge mcast_snooping 0", "address flush dev eth0")
    ip("paris-host", "link set eth0 master br0", "link set second master br0")
    ip("paris-host", f"address add {host}/24 dev br0", "route add default via 10.11.1.1")
    ip("paris-gw", "address add 10.11.1.2/24 dev lan0")
    ip(SECOND, "address add 10.11.1.3/24 dev lan0")
    form = {"does": "add", "addresses": "lan0=10.11.1.1/24"}
    bed.enrol(SECOND, bed.operator.add_device("/wan/gateways/paris-gw/change/", **form))
    return bed.operator.wait_standing_by("paris")


@pytest.mark.long
@needs_strongswan
def test_only_the_active_gateway_has_the_tunnel():
    def wait_carried_by(gateway):
        def is_second():
            return [each["remote-host"] == SECOND_ADDRESS for each in partner.associations()]

        wait_until(lambda: is_second() == [gateway == SECOND], f"only {gateway} has an SA")
        wait_until(lambda: seen_as(HOST, PARTNER, SERVER) == host, "the host reaches the partner")
        laptop.connect(
            file.replace("vpn.example", SECOND_ADDRESS if gateway == SECOND else public("paris", 1))
        )
        wait_until(lambda: seen_as(laptop.host, HOST, host) == laptop.address, "the device reaches the host")

    with new_bed(one_office) as bed, partner_firewall() as partner:
        host = host_of("paris")
        partner.configure(ADDRESS, "paris-gw", [([NETWORK], [OFFICE])])
        peer_add(bed.operator)
        allow(bed.operator, "allow network:lan to peer:acme")
        active, laptop = add_standby(bed, host), Laptop(bed, "ann", 1)
        access_set_up(bed.operator, "paris-gw", "vpn.example", "ann")
        file = device_add(bed.operator.browser, "paris-gw", "ann", destination=host)
        ports = {"paris-gw": "eth0", SECOND: "second"}
        wait_carried_by(active)
        with unplugged("paris-host", ports.pop(active)):
            wait_carried_by(*ports)
