"""Which addresses real Suricata inspects, and which it takes for home or external."""

import json
import struct
import subprocess
from ipaddress import ip_address

import pytest

from apps.chains.agent.hosts.programs.launch import write_files
from apps.chains.engine.programs.library import shipped_manifests
from apps.chains.formats.named_params import resolved_params
from nfvportal.datapath.linux.commands import find_program
from tests.support.split_marker import needs_suricata

pytestmark = [needs_suricata, pytest.mark.slow]
NETWORKS = {"guests": ["10.1.0.0/24", "fd00:1::/64"], "cameras": ["10.2.0.0/24"], "lab": ["fd00:2::/64"]}
FLOWS = [
    ("10.1.0.5", "192.0.2.1"),
    ("192.0.2.2", "10.1.0.6"),
    ("fd00:1::5", "2001:db8::1"),
    ("10.2.0.5", "192.0.2.1"),
    ("fd00:2::5", "2001:db8::1"),
]


def record(source: str, destination: str) -> bytes:
    """Return a pcap record of a datagram with the marker."""
    ends = ip_address(source).packed + ip_address(destination).packed
    udp = struct.pack("!4H", 40000, 9, 14, 0) + b"marker"
    if ":" in source:
        packet = b"\x86\xdd" + struct.pack("!IHBB", 6 << 28, len(udp), 17, 64) + ends + udp
    else:
        packet = b"\x08\x00" + struct.pack("!BBHIBBH", 0x45, 0, 20 + len(udp), 0, 64, 17, 0) + ends + udp
    frame = bytes(12) + packet
    return struct.pack("<4I", 1, 0, len(frame), len(frame)) + frame


def alerts(folder, params, flows):
    """Return the source and the sid of each alert that the shipped configuration raises."""
    manifest = shipped_manifests()["suricata_ids"]
    write_files(manifest, manifest.checked(params), folder)
    header = struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, 65535, 1)
    (folder / "in.pcap").write_bytes(header + b"".join(record(*flow) for flow in flows))
    options = "-c suricata.yaml -S portal.rules -r in.pcap -l . -k none --runmode single --init-errors-fatal"
    subprocess.run([find_program("suricata"), *options.split()], cwd=folder, check=True, capture_output=True)
    events = map(json.loads, (folder / "events").read_text().splitlines())
    return [
        (str(ip_address(one["src_ip"])), one["alert"]["signature_id"]) for one in events if "alert" in one
    ]


@pytest.mark.parametrize(
    ("name", "inspected"),
    [("guests", FLOWS[:3]), ("cameras", FLOWS[3:4]), ("lab", FLOWS[4:]), ("absent", [])],
)
def test_only_the_named_networks_are_inspected(tmp_path, name, inspected):
    typed = {"rules": 'alert udp any any -> any any (content:"marker"; sid:1;)', "networks": [name]}
    params = resolved_params("suricata_ips", typed, NETWORKS)
    assert alerts(tmp_path, params, FLOWS) == [(source, 1) for source, _ in inspected]


def test_an_ipv6_address_that_may_be_the_sites_matches_both_directions(tmp_path):
    rules = """
alert udp $HOME_NET any -> $EXTERNAL_NET any (content:"marker"; sid:1;)
alert udp $EXTERNAL_NET any -> $HOME_NET any (content:"marker"; sid:2;)
alert udp $HOME_NET any -> !$HOME_NET any (content:"marker"; sid:3;)
"""
    params = {"rules": rules, "home_net": ["10.0.0.0/8", "2001:db8:1::/64", "2000::/3"]}
    known, unknown = "2001:db8:1::5", "2001:db8:2::5"
    flows = [("10.1.0.5", "192.0.2.1"), (known, "2001:db8::1"), (unknown, "2001:db8::1")]
    expected = [("10.1.0.5", 1), ("10.1.0.5", 3), (known, 1), (unknown, 1), (unknown, 2)]
    assert alerts(tmp_path, params, flows) == expected
