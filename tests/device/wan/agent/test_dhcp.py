"""DHCP options against the real dnsmasq, the lease file, and the checks of name servers."""

import contextlib
import random
import shutil
import socket

import pytest

from apps.wan.formats.lan_spec import Dhcp, Host, LanSpec, Network
from apps.wan.lan.agent.networks.dnsmasq import dhcp_lines
from apps.wan.lan.agent.networks.leases import LeaseFile, parse_leases
from apps.wan.lan.agent.networks.name_servers import NameServerWatch
from apps.wan.lan.engine.dhcp_options import check_option
from apps.wan.shared.agent.name_servers import NameServer
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import run_command
from tests.device.in_namespace import in_namespace
from tests.support.waiting import PATIENCE_S, wait_until

PIECES = [*"019abfsx.,:/- #*", "10.1.1.2", "10.9.0.0/16", "a.example", "text:", "tag:", "9" * 30, "a" * 60]


def lan_with(*options, reservations=()):
    dhcp = Dhcp("10.1.1.100", "10.1.1.199", 60, options)
    return LanSpec((Network("lan", "lan0", "10.1.1.1/24", dhcp=dhcp),), reservations)


@pytest.mark.skipif(not shutil.which("dnsmasq"), reason="needs dnsmasq")
def test_dnsmasq_accepts_every_option_that_the_portal_accepts():
    rng, lines = random.Random(1), set()
    for code in [*range(1, 255), *(66, 67, 119, 120, 121) * 10]:
        for value in (
            "a.example",
            "1.2",
            *("".join(rng.choices(PIECES, k=rng.randint(1, 5))) for _ in range(20)),
        ):
            with contextlib.suppress(InvalidInputError):
                lines.update(dhcp_lines(lan_with("67=boot", check_option("", f"{code}={value}")), ""))
    assert len(lines) > 3000
    run_command(["dnsmasq", "--test", "--conf-file=-"], "\n".join(sorted(lines)))


@pytest.mark.parametrize(
    "option",
    [
        "mtu=1400", "43=f1:04:0a:14:00:05", "252=http://wpad.example/wpad.dat", "242=MCIPADD=10.0.0.1,L2Q=1",
        "domain-search=a.example,b.example", "sip-server=10.0.0.1", "sip-server=sip.example", "2=-3600", "67=1.2",
        "249=10.9.0.0/16,10.1.1.2", "121=0.0.0.0/0,10.1.1.2", "121=10:0a:09:0a:01:01:02", "224=text:1.2",
    ],
)  # fmt: skip
def test_ordinary_options_are_accepted(option):
    assert check_option("", option) == option


def test_a_reservation_takes_no_address_from_a_host_with_a_dynamic_lease(tmp_path):
    old, new = (
        [Host(f"02:00:00:00:0{at}:{last:02x}", f"10.1.1.{last}") for last in (7, 100, 101)] for at in "12"
    )
    file = LeaseFile(tmp_path)
    file.inherit(old)
    file.evict(lan_with(reservations=new), {(old[1].mac, old[1].address)})
    assert [each.host for each in parse_leases(file.text())] == [old[2]]


@in_namespace
def test_a_name_server_is_down_after_three_queries_until_it_responds():
    watch, servers = NameServerWatch(), [NameServer("127.0.0.1", "corp.test")]
    assert [watch.unresponsive(servers, at_s) for at_s in (0, 1, 2, 5, 10, 15)] == [[]] * 5 + [servers]
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.settimeout(PATIENCE_S)
        server.bind(("127.0.0.1", 53))
        assert watch.unresponsive(servers, 20) == servers
        server.sendto(*server.recvfrom(512))
        wait_until(lambda: not watch.unresponsive(servers, 21), "it is up")


@pytest.mark.parametrize("option", ["mtu=big", "mtu=10", "mtu=70000", "19=2"])
def test_numbers_must_be_within_their_range(option):
    assert check_option("", "mtu=1400") == "mtu=1400"
    with pytest.raises(InvalidInputError, match="must be a number from"):
        check_option("", option)
