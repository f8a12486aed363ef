"""Programs release flows: their packets and probes then pass without the program."""

import os
import signal

import pytest

from apps.chains.engine.programs.library import read_manifest
from nfvportal.common.errors import InvalidInputError
from tests.device.chains.agent.foreign_bed import Bed, with_tool
from tests.device.chains.agent.programs.program_chain import passes_probe
from tests.support.waiting import wait_until
from tests.unit.chains.agent.programs.traffic import ACK, Connection, datagram, tls_flights

RULES = """
drop tcp any any -> any any (msg:"word"; content:"SECRET"; sid:1;)
alert tls any any -> any any (msg:"name"; tls.sni; content:"watched.example"; sid:2;)
alert udp any any -> any any (msg:"video"; content:"VIDEO"; bypass; sid:3;)
alert udp any any -> any any (content:"BACKUP"; bypass; noalert; sid:4;)
drop udp any any -> any any (msg:"word"; content:"SECRET"; sid:5;)
"""


def wait_released(bed, frame):
    bed.until(lambda: bed.passed([frame]) == [frame] and passes_probe(bed, frame), "the flow is released")


def tls_connection(port, version, name="watched.example"):
    connection = Connection(port)
    frames = connection.handshake()
    for is_reply, data in tls_flights(version, name):
        frames += [connection.send(data[at : at + 1400], is_reply) for at in range(0, len(data), 1400)]
    return connection, frames


@pytest.mark.parametrize("slug", ["suricata_ips", "suricata_ids"])
@with_tool("suricata")
def test_suricata_releases_after_tls_at_its_depth_and_by_rule(slug):
    rules = RULES if slug == "suricata_ips" else RULES.replace("drop ", "alert ")
    bed = Bed(slug, {"rules": rules, "releases_flows": True, "stream_depth_kb": 20})
    for port, version in enumerate(("TLSv1_2", "TLSv1_3"), 1):
        connection, frames = tls_connection(port, version)
        assert bed.passed(frames[:4]) == frames[:4]
        assert not passes_probe(bed, frames[2])
        assert bed.passed(frames[4:]) == frames[4:]
        wait_released(bed, connection.send(b"", flags=ACK))

    plain = Connection(3)
    frames = [*plain.handshake(), *(plain.send(bytes(1000), True) for _ in range(19))]
    assert bed.passed(frames) == frames
    assert not passes_probe(bed, frames[-1])
    bed.passed([plain.send(bytes(1000), True) for _ in range(3)])
    wait_released(bed, plain.send(b"", flags=ACK))

    for port, word in enumerate((b"VIDEO", b"BACKUP"), 4):
        bed.passed([datagram(word, port)])
        wait_released(bed, datagram(b"more", port))
    assert not passes_probe(bed, datagram(b"", 6))
    assert [one["rule_id"] for one in bed.alerts(3)] == ["2", "2", "3"]
    wait_until(lambda: bed.work() or bed.nf.status().get("released_flows") == 5, "they are counted")

    os.kill(bed.program_pid(), signal.SIGSTOP)
    late = [plain.send(b"SECRET", True), datagram(b"SECRET", 4)]
    assert bed.passed(late) == late
    os.kill(bed.program_pid(), signal.SIGCONT)
    bed.passed(Connection(3).handshake()[:1])
    assert not passes_probe(bed, late[0])


@with_tool("suricata")
def test_a_flow_that_is_blocked_by_its_releasing_packet_stays_blocked():
    bed = Bed("suricata_ips", {"rules": RULES, "releases_flows": True, "stream_depth_kb": 1})
    connection = Connection(1)
    assert bed.passed([*connection.handshake(), connection.send(bytes(1200) + b"SECRET")])[-1] is None
    bed.passed([datagram(b"VIDEO")])
    wait_released(bed, datagram(b""))  # so the earlier announcement has arrived too
    for _ in range(3):
        assert bed.passed([frame := connection.send(b"more")]) == [None]
        assert not passes_probe(bed, frame)


@with_tool("suricata")
def test_a_flow_with_a_dropped_packet_is_never_released():
    rules = """
drop tls any any -> any any (flow:established,to_client; sid:6;)
drop udp any any -> any any (dsize:7; sid:7;)
drop udp any any -> any any (dsize:8; bypass; sid:8;)
"""
    bed = Bed("suricata_ips", {"rules": RULES + rules, "releases_flows": True})
    _, frames = tls_connection(1, "TLSv1_3")
    dropped = [frames[4], datagram(b"VIDEO 2", 2), datagram(b"7 bytes", 3)]
    assert bed.passed([*frames[:4], *dropped, datagram(bytes(8), 5)])[4:] == [None] * 4
    bed.passed([datagram(b"VIDEO", 3), datagram(b"VIDEO", 4)])
    wait_released(bed, datagram(b"", 4))  # so earlier announcements would have arrived
    bed.passed([frames[2], *(datagram(b"", port) for port in (2, 3, 5))])
    assert bed.passed(dropped) == [None] * 3
    assert not any(passes_probe(bed, frame) for frame in (*dropped, datagram(b"", 5)))


@with_tool("suricata")
def test_without_the_setting_nothing_is_released():
    bed = Bed("suricata_ips", {"rules": RULES, "stream_depth_kb": 1})
    connection, frames = Connection(1), [datagram(b"VIDEO")]
    frames += [*connection.handshake(), *(connection.send(bytes(1000)) for _ in range(5))]
    assert bed.passed(frames) == frames
    bed.alerts(1)
    assert bed.passed([frames[0], connection.send(b"SECRET")]) == [frames[0], None]
    assert not passes_probe(bed, frames[0])


@with_tool("ndpiReader")
def test_ndpi_sees_only_the_packets_that_it_classifies_by():
    bed, frame = Bed("ndpi", {"releases_flows": True}), datagram(b"data")
    bed.passed([frame] * 80)
    assert not passes_probe(bed, frame)
    bed.passed([frame])
    assert passes_probe(bed, frame)
    assert bed.passed([frame] * 50) == [frame] * 50
    bed.wait_for(entered=81)


@pytest.mark.parametrize("slug", ["suricata_ips", "suricata_ids"])
@with_tool("suricata")
def test_a_new_connection_on_released_ports_is_inspected(slug):
    rule = 'drop tls any any -> any any (tls.sni; content:"bad.example"; sid:9;)'
    bed = Bed(
        slug,
        {"rules": rule if slug == "suricata_ips" else rule.replace("drop", "alert"), "releases_flows": True},
    )
    for _ in range(2):
        connection, frames = tls_connection(1, "TLSv1_3")
        assert bed.passed(frames) == frames
        wait_released(bed, connection.send(b"", flags=ACK))
    frames = tls_connection(1, "TLSv1_3", "bad.example")[1][:4]
    assert bed.passed(frames) == [*frames[:3], None if slug == "suricata_ips" else frames[3]]
    assert bed.alerts(1)[0]["rule_id"] == "9"


@pytest.mark.parametrize("declared", ["{}", "{releases_flows: {type: boolean, default: true}}"])
def test_a_manifest_that_releases_needs_the_operators_switch(declared):
    text = "{type: x, title: X, attachment: passive, command: [x], release_after_packets: 5, parameters: {properties: "
    with pytest.raises(InvalidInputError, match="must have the boolean releases_flows"):
        read_manifest(text + declared + "}}", "x.yaml")
