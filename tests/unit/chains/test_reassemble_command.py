"""``nfvportal reassemble`` on recorded captures, in the formats that capture tools write."""

import gzip
import json
import random
import shutil
import struct
import subprocess

import pytest

from apps.chains.engine.packets.capture_file import PCAP_HEADER, pcap_record, read_pcap
from apps.chains.formats.reassemble_command import main
from nfvportal.datapath.linux.commands import find_program
from tests.support.split_marker import needs_suricata
from tests.support.subflows import CAPTURES, SUBFLOW_COUNTS, capture, streams_of

SPLIT = CAPTURES / "split-2-subflows.pcap"
STREAMS = [b"hello\nbegin NFVPORTAL-TEST-MARKER-0001 end\n", b""]
CONFIGURATION = "%YAML 1.1\n---\noutputs: [{fast: {enabled: yes, filename: fast.log, append: no}}]\n"
needs_editcap = pytest.mark.skipif(not shutil.which("editcap"), reason="editcap is not installed")


def convert(folder, content, *flags):
    (folder / "in").write_bytes(content)
    return main([str(folder / "in"), str(folder / "out"), *flags])


def written(folder):
    with (folder / "out").open("rb") as file:
        return streams_of(frame for _, frame in read_pcap(file))


def edited(*options):
    return subprocess.check_output(["editcap", *options, SPLIT, "-"])


def alert_count(folder, path):
    (folder / "suricata.yaml").write_text(CONFIGURATION)
    options = ["-c", folder / "suricata.yaml", "--runmode", "single", "-S", CAPTURES / "marker.rules"]
    subprocess.run(
        [find_program("suricata"), *options, "-r", path, "-l", folder], check=True, capture_output=True
    )
    return (folder / "fast.log").read_text().count("9000001")


@needs_suricata
@pytest.mark.slow
@pytest.mark.parametrize("name", SUBFLOW_COUNTS)
def test_suricata_finds_the_marker_once(tmp_path, name):
    source = CAPTURES / f"{name}.pcap"
    assert convert(tmp_path, source.read_bytes()) == 0
    assert (alert_count(tmp_path, source), alert_count(tmp_path, tmp_path / "out")) == (source != SPLIT, 1)


@needs_editcap
@pytest.mark.parametrize("form", ["pcapng", "nsecpcap", "modpcap"])
def test_file_formats_give_the_same_output(tmp_path, form):
    convert(tmp_path, SPLIT.read_bytes())
    expected = (tmp_path / "out").read_bytes()
    assert convert(tmp_path, gzip.compress(edited("-F", form))) == 0
    assert (tmp_path / "out").read_bytes() == expected


@pytest.mark.parametrize(
    ("link_type", "header"),
    [(101, b""), (0, b"\2\0\0\0"), (113, bytes(14) + b"\x08\0"), (276, b"\x08" + bytes(19))],
)
def test_other_link_types_and_packets_captured_twice(tmp_path, link_type, header):
    records = b"".join(2 * pcap_record(0, header + frame[14:]) for frame in capture(SPLIT.stem))
    assert convert(tmp_path, PCAP_HEADER[:20] + struct.pack("<I", link_type) + records) == 0
    assert written(tmp_path) == STREAMS


@needs_editcap
def test_a_short_snapshot_length_is_reported(tmp_path, capsys):
    assert convert(tmp_path, edited("-s", "100"), "--json") == 0
    counters = json.loads(capsys.readouterr().out)
    assert (counters["truncated_packets"], counters["missing_bytes"]) == (2, 17)


def test_a_cut_file_is_converted_up_to_the_cut(tmp_path, capsys):
    assert convert(tmp_path, SPLIT.read_bytes()[:-5]) == 3
    assert written(tmp_path) == STREAMS
    assert "packet 29 is cut off" in capsys.readouterr().err


def test_bad_arguments_overwrite_nothing(tmp_path, capsys):
    target = shutil.copy(SPLIT, tmp_path / "out")
    assert (
        convert(tmp_path, b"not a capture") == main([str(target)] * 2) == main(["absent", str(target)]) == 1
    )
    assert target.read_bytes() == SPLIT.read_bytes()
    errors = capsys.readouterr().err
    assert all(cause in errors for cause in ("pcap or pcapng", "also the output", "absent: No such file"))


@pytest.mark.slow
@needs_editcap
def test_damaged_pcapng_gives_an_exit_code(tmp_path):
    content, rng, codes = edited("-F", "pcapng"), random.Random(1), set()
    for _ in range(300):
        at = rng.randrange(400)
        codes.add(convert(tmp_path, content[:at] + rng.randbytes(1) + content[at + 1 :]))
    assert codes == {0, 1, 3}
