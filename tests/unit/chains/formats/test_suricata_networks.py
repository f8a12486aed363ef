"""Real Suricata inspects only the named networks, whichever side sends."""

import json
import struct
import subprocess
from ipaddress import ip_address

import pytest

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
CONFIG = """%YAML 1.1
---
outputs:
  - eve-log: {enabled: yes, filename: eve.json, types: [alert]}
"""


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


@pytest.mark.parametrize(
    ("name", "inspected"),
    [("guests", FLOWS[:3]), ("cameras", FLOWS[3:4]), ("lab", FLOWS[4:]), ("absent", [])],
)
def test_only_the_named_networks_are_inspected(tmp_path, name, inspected):
    typed = {"rules": 'alert udp any any -> any any (content:"marker"; sid:1;)', "networks": [name]}
    (tmp_path / "portal.rules").write_text(resolved_params("suricata_ips", typed, NETWORKS)["rules"] + "\n")
    (tmp_path / "suricata.yaml").write_text(CONFIG)
    header = struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, 65535, 1)
    (tmp_path / "in.pcap").write_bytes(header + b"".join(record(*flow) for flow in FLOWS))
    options = "-c suricata.yaml -S portal.rules -r in.pcap -l . -k none --runmode single --init-errors-fatal"
    subprocess.run(
        [find_program("suricata"), *options.split()], cwd=tmp_path, check=True, capture_output=True
    )
    alerts = [json.loads(line) for line in (tmp_path / "eve.json").read_text().splitlines()]
    assert [ip_address(alert["src_ip"]) for alert in alerts] == [
        ip_address(source) for source, _ in inspected
    ]
