"""When a headquarters counts as cut off from its LAN."""

from apps.wan.pairs.agent.headquarters.lan_ports import LanPorts
from tests.device.in_namespace import in_namespace, ip
from tests.support.waiting import wait_until


@in_namespace
def test_all_ports_to_the_prefixes_must_have_lost_their_carrier(tmp_path):
    def unplugged(*prefixes):
        (ports := LanPorts(tmp_path)).read()
        return ports.unplugged(prefixes)

    for number in range(3):
        ip(f"link add lan{number} up type veth peer name far{number}")
        ip(f"address add 10.20.{number}.1/24 dev lan{number}")
    for number in range(2):
        ip(f"link set far{number} up")
    assert unplugged("10.20.0.0/24") == unplugged("10.20.2.0/24") == [], "lan2 has never been connected"
    ip("link set far0 down")
    ip("address flush dev lan0")  # as systemd-networkd does
    assert wait_until(lambda: unplugged("10.20.0.0/24", "0.0.0.0/0"), "it is noticed") == ["lan0"]
    assert unplugged("10.20.0.0/16") == []
    ip("link set far0 up")
    wait_until(lambda: not unplugged("10.20.0.0/24"), "it is connected again")
