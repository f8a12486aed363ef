"""``manage.py associate``: works on files alone, without portal and database, however large or broken they are."""

import gzip
import json
import lzma
import os
import resource
import subprocess
import sys
from io import StringIO
from pathlib import Path
from typing import Any

import pytest
from django.core.management import call_command

from apps.mptcp.formats.capture_files import FileReport, answer_lines, associate_files
from apps.mptcp.formats.capture_options import CaptureOptions
from tests import CHECKOUT
from tests.support import mptcp_packets as packets
from tests.support.commands import without_portal
from tests.support.mptcp_containers import Seen, block, enhanced, pcap, pcapng, section
from tests.support.mptcp_packets import Segment

pytestmark = pytest.mark.slow

KEY, PEER_KEY = 0x1122334455667788, 0x99AABBCCDDEEFF00
PORTS = (40_001, 40_002, 40_003)
BIG_BYTES = 1 << 30
MEMORY_BYTES = 700 << 20


def environment(tmp_path: Path) -> dict[str, str]:
    """Return an environment in which no portal runs."""
    kept = {name: value for name, value in os.environ.items() if not name.endswith("_URL")}
    return kept | {"NFV_STATE_DIR": str(tmp_path), "NFV_RUN_DIR": str(tmp_path)}


def run(*arguments: object, code: int = 0) -> tuple[str, str]:
    """Run the command; return what it printed and what it complained of."""
    done = without_portal().run("associate", *map(str, arguments))
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout, done.stderr


def answer(*arguments: object, code: int = 0) -> dict[str, Any]:
    """Run the command with ``--json``; return what it printed."""
    found: dict[str, Any] = json.loads(run(*arguments, "--json", code=code)[0])
    return found


def answer_here(*arguments: object) -> dict[str, Any]:
    """Run the command with ``--json`` in this process; each of its own takes seconds to start."""
    out = StringIO()
    call_command("associate", *map(str, arguments), "--json", stdout=out)
    found: dict[str, Any] = json.loads(out.getvalue())
    return found


def data_segment(port: int, number: int, base: int) -> Segment:
    """Return a segment of a mapping of its own; all ports share one data stream."""
    dsn = base + 1000 * number
    options = packets.dss(ack=(base ^ 0x5555) + 100 * number, dsn=dsn, ssn=1 + 1000 * number, map_bytes=1000)
    return Segment(src_port=port, seq=1 + 1000 * number, options=options, payload=bytes(1000))


def talk(base: int, ports: tuple[int, ...], count: int = 30) -> list[bytes]:
    """Return frames of one connection whose subflows take turns."""
    return [packets.frame(data_segment(ports[n % len(ports)], n, base)) for n in range(count)]


def write(path: Path, frames: list[bytes]) -> Path:
    """Write a capture with a packet every 10 ms."""
    path.write_bytes(pcap(Seen(1_700_000_000_000_000 + 10_000 * n, frame) for n, frame in enumerate(frames)))
    return path


@pytest.fixture
def capture(tmp_path: Path) -> Path:
    """Two connections between one pair of hosts."""
    one, other = talk(1 << 50, PORTS), talk(1 << 60, (41_001, 41_002))
    return write(tmp_path / "two.pcap", [frame for pair in zip(one, other, strict=True) for frame in pair])


def groups(found: dict[str, Any]) -> list[list[int]]:
    """Return the clients' ports of each connection."""
    return sorted(
        sorted(max(flow["a_port"], flow["b_port"]) for flow in connection["subflows"])
        for connection in found["connections"]
    )


def test_connections_with_confidence_and_evidence_in_words(tmp_path: Path, capture: Path) -> None:
    found = answer(capture)
    assert groups(found) == [list(PORTS), [41_001, 41_002]]
    for connection in found["connections"]:
        assert connection["confidence"] > 0.999999
        assert len(connection["evidence"]) >= len(connection["subflows"]) - 1
        assert all(evidence["message"].endswith(".") for evidence in connection["evidence"])
    numbers = found["statistics"]
    assert (numbers["packet_count"], numbers["record_count"], numbers["subflow_count"]) == (60, 60, 5)
    assert numbers["packets_per_s"] > 0
    assert found["files"][0]["input_format"] == "pcap"
    words = run(capture)[0]
    assert "10.0.0.1:40001 <-> 10.0.0.2:443  10 packets" in words
    assert "2 connections (2 with multiple subflows), 5 subflows, 60 packets; analysed in" in words


def test_two_observation_points_make_one_picture(tmp_path: Path) -> None:
    frames = talk(1 << 50, PORTS)
    one = write(tmp_path / "one.pcap", [frame for n, frame in enumerate(frames) if n % 3 != 1])
    other = write(tmp_path / "other.pcap", [frame for n, frame in enumerate(frames) if n % 3 != 0])
    found = answer(one, other)
    assert groups(found) == [list(PORTS)]
    seen = {max(f["a_port"], f["b_port"]): f["seen_by"] for f in found["connections"][0]["subflows"]}
    assert seen == {40_001: [0], 40_002: [1], 40_003: [0, 1]}


def test_as_if_less_had_been_seen(capture: Path) -> None:
    sampled = answer_here(capture, "--sample", "0.5", "--seed", "3")
    assert 10 < sampled["statistics"]["record_count"] < 50
    again = answer_here(capture, "--sample", "0.5", "--seed", "3")
    assert again["connections"] == sampled["connections"]
    assert answer_here(capture, "--start-after", "0.3")["statistics"]["record_count"] == 30
    assert answer_here(capture, "--direction", "s2c")["connections"] == []
    assert answer_here(capture, "--direction", "c2s")["statistics"]["record_count"] == 60
    narrow = answer_here(capture, "--width32", "--without-tokens")
    assert narrow["statistics"]["record_count"] == 60
    assert narrow["options"] == {
        "sample": 1.0, "seed": 1, "start_after_s": 0.0, "direction": "", "without_tokens": True, "width32": True,
    }  # fmt: skip


def test_files_that_cannot_be_read_are_named(tmp_path: Path, capture: Path) -> None:
    nowhere, empty, garbage = tmp_path / "nowhere.pcap", tmp_path / "empty.pcap", tmp_path / "garbage.pcap"
    empty.write_bytes(b"")
    garbage.write_bytes(os.urandom(100_000))
    assert f"{nowhere} cannot be read: No such file" in run(nowhere, code=1)[1]
    assert f"{empty} is empty" in run(empty, code=1)[1]
    assert f"{tmp_path} cannot be read: Is a directory" in run(tmp_path, code=1)[1]
    out, complaints = run(nowhere, capture, garbage, "--json", code=3)
    assert groups(json.loads(out)) == [list(PORTS), [41_001, 41_002]], "one bad file hides no other's answer"
    assert f"{nowhere} cannot be read" in complaints
    assert f"{garbage} is neither pcap nor pcapng" in complaints


def test_a_rotated_set_with_an_empty_capture_is_read_whole(tmp_path: Path, capture: Path) -> None:
    quiet = write(tmp_path / "quiet.pcap", [])
    out, complaint = run(capture, quiet, "--json")
    assert groups(json.loads(out)) == [list(PORTS), [41_001, 41_002]]
    assert f"{quiet} is a pcap file without a packet" in complaint


def test_pcapng_packets_that_cannot_be_decoded_are_reported(tmp_path: Path, capture: Path) -> None:
    seen = Seen(0, packets.frame(data_segment(1, 0, 7)))
    path = tmp_path / "damaged.pcapng"
    path.write_bytes(section() + enhanced(seen) * 3)
    assert "is corrupt: it has packets without an interface description block (3)" in run(path, code=1)[1]
    run(capture, path, code=3)
    path.write_bytes(pcapng([seen]) + enhanced(seen, index=1))
    assert "without an interface description block (1)" in run(path, code=3)[1]
    path.write_bytes(pcapng([]) + block(6, bytes(4)))
    assert "is corrupt: it has malformed blocks (1)" in run(path, code=1)[1]


def test_a_compressed_capture_and_the_standard_input(tmp_path: Path, capture: Path) -> None:
    packed = tmp_path / "two.pcap.gz"
    packed.write_bytes(gzip.compress(capture.read_bytes()))
    assert groups(answer_here(packed)) == [list(PORTS), [41_001, 41_002]]
    packed.write_bytes(packed.read_bytes()[:-300])
    (file,) = associate_files([packed], CaptureOptions()).files
    assert (file.trouble, file.is_usable, file.is_whole) == ("ends within a packet", True, False)
    command = [sys.executable, "manage.py", "associate", "-", "--json"]
    with capture.open("rb") as plain:
        done = subprocess.run(
            command, cwd=CHECKOUT, env=environment(tmp_path), stdin=plain, capture_output=True, check=True
        )
    assert groups(json.loads(done.stdout)) == [list(PORTS), [41_001, 41_002]]


def test_other_compressions_and_formats(tmp_path: Path, capture: Path) -> None:
    packed, snoop = tmp_path / "packed", tmp_path / "snoop.cap"
    packed.write_bytes(lzma.compress(capture.read_bytes()))
    snoop.write_bytes(b"snoop" + bytes(50))
    out, complaints = run(packed, snoop, "--json", code=3)
    assert groups(json.loads(out)) == [list(PORTS), [41_001, 41_002]]
    assert f"{snoop} is a Solaris snoop capture; convert it with" in complaints


def test_messages_name_the_cause(tmp_path: Path, capture: Path) -> None:
    whole = capture.read_bytes()
    path = tmp_path / "one.pcap"

    def file(data: bytes) -> FileReport:
        path.write_bytes(data)
        return associate_files([path], CaptureOptions()).files[0]

    assert file(whole[:60]).trouble == "ends within a packet"
    absurd = whole[:32] + b"\xff\xff\xff\x7f" + whole[36:]
    assert (
        file(absurd).trouble == f"is corrupt: the last {len(whole) - 24} of {len(whole)} bytes cannot be read"
    )
    foreign = file(whole[:20] + b"\x69\0\0\0" + whole[24:])
    assert foreign.trouble == "has packets of link type 105 only, which is not supported"
    assert not foreign.is_usable
    frames = [
        packets.frame(data_segment(1, 0, 7)),
        packets.in_link(packets.in_ip(50, bytes(40)), "ethernet")[1],
    ]
    path.write_bytes(pcap(Seen(n, frame).cut(60) for n, frame in enumerate(frames)))
    first = next(answer_lines(associate_files([path], CaptureOptions())))
    assert first.endswith("; 1 are encrypted; 1 have truncated options: increase the snapshot length")


def test_a_file_that_is_cut_off_tells_what_it_holds(tmp_path: Path, capture: Path) -> None:
    cut = tmp_path / "cut.pcap"
    cut.write_bytes(capture.read_bytes()[:-5])
    out, complaint = run(cut, "--json", code=3)
    assert json.loads(out)["statistics"]["packet_count"] == 59
    assert f"{cut} ends within a packet" in complaint


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("--sample", "0"), "--sample must be above 0"),
        (("--sample", "nan"), "--sample must be above 0"),
        (("--start-after", "-1"), "--start-after must be from 0 to"),
        (("--seed", "-1"), "--seed must be from 0"),
    ],
)
def test_options_beyond_their_limits_are_named(
    tmp_path: Path, capture: Path, arguments: tuple[str, ...], words: str
) -> None:
    assert words in run(capture, *arguments, code=1)[1]


def test_a_file_larger_than_the_memory_it_may_use(tmp_path: Path) -> None:
    whole = write(tmp_path / "part.pcap", talk(1 << 50, PORTS, 600)).read_bytes()
    head, body = whole[:24], whole[24:] * 4
    reader, writer = os.pipe()
    command = [sys.executable, "manage.py", "associate", "/dev/stdin", "--json"]
    process = subprocess.Popen(
        command, cwd=CHECKOUT, env=environment(tmp_path), stdin=reader, stdout=subprocess.PIPE, text=True,
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES)),
    )  # fmt: skip
    os.close(reader)
    with os.fdopen(writer, "wb", buffering=0) as pipe:
        pipe.write(head)
        written = len(head)
        while written < BIG_BYTES:
            written += pipe.write(body)
    out = process.communicate(timeout=120)[0]
    assert process.returncode == 0
    found = json.loads(out)
    assert found["files"][0]["byte_count"] == written > MEMORY_BYTES
    assert groups(found) == [list(PORTS)]
