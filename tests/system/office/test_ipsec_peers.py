"""An office connects to a partner's firewall, which is configured by hand from the values on the peer's page."""

import html
import re

import pytest

from tests.bed.faults import black_hole, dropped
from tests.bed.ipsec import KEY, needs_strongswan
from tests.bed.network import Host
from tests.bed.offices import headquarters_make, host_of, office_add, public, wait_uplinks
from tests.bed.partner import (
    ADDRESS,
    BRANCH,
    HOST,
    NETWORK,
    OFFICE,
    PARTNER,
    SERVER,
    allow,
    partner_firewall,
    peer_add,
    wait_tunnel,
)
from tests.bed.traffic import connects, exchange, receive, seen_as, session, transfer
from tests.support.waiting import wait_until

pytestmark = needs_strongswan


@pytest.fixture
def partner(bed):
    with partner_firewall() as started:
        yield started


def values_on(page):
    found = re.findall(r"<dt>(.*?)</dt><dd>(.*?)</dd>", page.partition('id="values"')[2])
    return {label: html.unescape(lines).split("<br>") for label, lines in found}


def test_a_peer_is_closed_until_a_rule_names_it_and_survives_the_loss_of_a_line(operator, partner):
    path, own = peer_add(operator), host_of("paris")
    values = values_on(operator.page(path))
    assert values["IKE proposals"][0] == "AES-256-GCM; SHA-256 or SHA-384; DH group 19"
    networks = [(values["Your networks"], values["Our networks"])]
    partner.configure(*values["Your identity"], *values["Our identity"], networks)
    wait_tunnel(operator, state="up", uplink="wan1")
    assert not connects("paris-host", "partner-host", SERVER, 80)
    assert not connects("partner-host", "paris-host", own, 80)

    allow(operator, "allow network:lan to peer:acme", f"allow peer:acme to {own} tcp:443", "allow any to any")
    wait_until(lambda: seen_as(HOST, PARTNER, SERVER) == own, "the host reaches the partner, without NAT")
    assert connects("partner-host", "paris-host", own, 443, wait_s=5)
    assert not connects("partner-host", "paris-host", own, 80)
    assert not connects("partner-host", "paris-gw", "10.11.1.1", 80)
    with transfer("paris-host", "partner-host", SERVER) as (download, _):
        receive(download, 1_000_000)
    query = f"source={own}&destination={SERVER}&protocol=tcp&destination_port=80"
    explained = operator.page(f"/sites/{operator.row('inventory/sites', 'paris')['id']}/explain/?{query}")
    assert "Is encrypted, and sent to the IPsec peer acme." in explained

    with session(HOST, PARTNER, SERVER) as ends:
        with black_hole("paris-isp1"):
            exchange(*ends)
            assert [each["remote-host"] for each in partner.associations()] == [public("paris", 2)]
            wait_tunnel(operator, state="up", uplink="wan2")
        wait_uplinks(operator, "paris", wan1="up", wan2="up")
        wait_tunnel(operator, state="up", uplink="wan1")
        exchange(*ends)
        operator.change("wan/ipsec-peers", "acme", uplink="wan2")
        wait_tunnel(operator, state="up", uplink="wan2")
        exchange(*ends)


@pytest.mark.long
def test_the_page_and_the_alarm_explain_each_failure(operator, partner):
    def fails(cause, words):
        assert words in wait_tunnel(operator, state="down", cause=cause)["message"]
        assert words in operator.page(path)
        assert not connects("paris-host", "partner-host", SERVER, 80)

    def change(number, **settings):
        """A new key makes the gateway try at once."""
        right = {"children": [([NETWORK], [OFFICE])], "key": f"{KEY} {number}"}
        partner.configure(ADDRESS, "paris-gw", **right | settings)
        operator.send("PATCH", f"/api/v1{path}", {"key": right["key"]})

    allow(operator, "allow network:lan to peer:acme")
    with dropped("partner", "inet", "input", ""):
        path = peer_add(operator)
        fails("no_response", f"No response from {ADDRESS}")
    change(1, ike="aes128-sha512-modp4096")
    fails("ike_proposal", "No common IKE proposal")
    change(2, key="another key of enough length")
    fails("authentication", "the pre-shared key is wrong")
    change(3, esp="aes128-sha512")
    fails("esp_proposal", "No common ESP proposal")
    change(4, children=[(["172.30.0.0/24"], ["10.99.0.0/24"])])
    fails("networks", f"the peer does not accept {OFFICE} to {NETWORK}")
    operator.wait(lambda: any("different networks" in each for each in operator.alarms()), "an alarm")
    change(5)
    wait_tunnel(operator, state="up")
    wait_until(lambda: seen_as(HOST, PARTNER, SERVER), "the host reaches the partner")


@pytest.mark.long
def test_a_branch_reaches_the_peer_through_its_headquarters(bed, operator, partner):
    office_add(bed, "lyon")
    headquarters_make(bed)
    peer_add(operator)
    operator.change("wan/ipsec-peers", "acme", local_prefixes=[OFFICE, BRANCH])
    partner.configure(ADDRESS, "paris-gw", [([NETWORK], ["10.0.0.0/8"])])
    wait_tunnel(operator, state="up")
    operator.wait_applied("nice-gw")
    assert not connects("nice-host", "partner-host", SERVER, 80)
    allow(operator, "allow sites to peer:acme", "allow peer:acme to site:nice tcp:8601")
    branch = Host("nice-host")
    wait_until(lambda: seen_as(branch, PARTNER, SERVER) == host_of("nice"), "the branch reaches the partner")
    assert seen_as(PARTNER, branch, host_of("nice"), wait_s=5) == SERVER
    with transfer("nice-host", "partner-host", SERVER) as (download, _):
        receive(download, 1_000_000)
    assert not connects("partner-host", "nice-host", host_of("nice"), 80)
    assert not connects("lyon-host", "partner-host", SERVER, 80)
    assert not connects("paris-host", "partner-host", SERVER, 80)
