"""Compressed captures, and the messages for formats that are not pcap or pcapng."""

import bz2
import gzip
import io
import lzma
import random
import struct
import sys
import tarfile
import zipfile

import lz4.frame
import pytest
import zstandard
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.captures import open_capture
from nfvportal.common.inputs.compression import DamagedStreamError, open_expanded
from tests.support.examples import examples

COMPRESSORS = {
    "gzip": lambda data: gzip.compress(data, 1),
    "zstd": zstandard.ZstdCompressor(write_checksum=True).compress,
    "lz4": lambda data: lz4.frame.compress(data, content_checksum=True),
    "xz": lambda data: lzma.compress(data, preset=0),
    "bzip2": lambda data: bz2.compress(data, 1),
}
each_format = pytest.mark.parametrize("name", COMPRESSORS)
PCAP_HEADER = struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, 65535, 1)
CAPTURE = PCAP_HEADER + random.Random(1).randbytes(300_000) + bytes(300_000)


class Pipe(io.RawIOBase):
    """A file that cannot seek and returns few bytes at a time."""

    def __init__(self, data, step_bytes):
        self._file, self._step_bytes = io.BytesIO(data), step_bytes

    def readinto(self, buffer):
        return self._file.readinto(memoryview(buffer)[: self._step_bytes])


def content(data, **options):
    return open_capture(io.BytesIO(data), **options).read()


@each_format
def test_compression_is_detected_by_content(name):
    compress = COMPRESSORS[name]
    assert content(compress(CAPTURE)) == CAPTURE
    assert content(compress(CAPTURE[:99]) + bytes(8) + compress(CAPTURE[99:]) + bytes(512)) == CAPTURE
    assert content(gzip.compress(compress(CAPTURE), 1)) == CAPTURE


def test_zstd_with_a_skippable_frame():
    assert content(struct.pack("<III", 0x184D2A50, 4, 7) + COMPRESSORS["zstd"](CAPTURE)) == CAPTURE


@each_format
def test_a_truncated_file_yields_its_start_and_then_an_error(name):
    stream, read = open_capture(io.BytesIO(COMPRESSORS[name](CAPTURE)[:250_000])), bytearray()
    with pytest.raises(DamagedStreamError, match=f"truncated {name} file"):  # noqa: PT012
        while piece := stream.read(10_000):
            read += piece
    assert len(read) > 90_000
    assert CAPTURE.startswith(read)


@each_format
def test_corruption_is_reported(name):
    data = bytearray(COMPRESSORS[name](CAPTURE))
    data[200_000] ^= 0xFF
    with pytest.raises(DamagedStreamError, match=f"cannot be decompressed as {name}"):
        content(bytes(data))
    with pytest.raises(InvalidInputError, match=f"truncated {name} file"):
        content(bytes(data[:10]))


@each_format
def test_reading_stops_at_the_limit(name):
    file = io.BytesIO(COMPRESSORS[name](PCAP_HEADER + bytes(2**20)) * 2_000)
    with pytest.raises(InvalidInputError, match="decompresses to more than"):
        open_capture(file, max_bytes=2**21).read()
    assert file.tell() < 50_000


def test_the_limit_does_not_apply_to_uncompressed_files():
    assert content(CAPTURE, max_bytes=10) == CAPTURE


def zipped():
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr("a.pcap", PCAP_HEADER)
    return file.getvalue()


def tarred():
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w:gz") as archive:
        archive.addfile(tarfile.TarInfo("a.pcap"))
    return file.getvalue()


ERF_RECORD = struct.pack("<II", 5, 1_700_000_000) + struct.pack(">BBHHH", 2, 4, 80, 0, 62) + bytes(64)
OTHER_FORMATS = [
    ("snoop", "editcap", b"snoop\0\0\0\0\0\0\x02\0\0\0\x04"),
    ("NetMon", "editcap", gzip.compress(b"GMBU\0\x02" + bytes(122))),
    ("ERF", "editcap", ERF_RECORD * 100),
    ("ETL", "etl2pcapng", struct.pack("<I", 65536) + bytes(68) + b"\x02\0\x02\xc0" + bytes(200)),
    ("ZIP", "unzip", zipped()),
    ("7-Zip", "7z x", b"7z\xbc\xaf\x27\x1c\0\x04"),
    ("tar", "tar -xf", tarred()),
    ("lzma", "unlzma", lzma.compress(PCAP_HEADER, lzma.FORMAT_ALONE, preset=1)),
    ("output of tcpdump", "tcpdump -w", b"12:00:01.000001 IP 10.0.0.1.443 > 10.0.0.2.4000: Flags [.]\n"),
    ("hex dump", "text2pcap", b"0000   02 00 5e 10 00 01 02 00 5e 10 00 02 08 00 45 00\n"),
    ("Wireshark", "original capture", b'"No.","Time","Source","Destination"\r\n'),
    ("PowerShell", "-w FILE", PCAP_HEADER.decode("cp437").encode("utf-16")),
]


@pytest.mark.parametrize(("name", "remedy", "data"), OTHER_FORMATS, ids=[row[0] for row in OTHER_FORMATS])
def test_other_formats_are_named_with_a_remedy(name, remedy, data):
    with pytest.raises(InvalidInputError, match=f"^file: is .*{name}.*{remedy}"):
        content(data)


@seed(3)
@settings(max_examples=examples(150), deadline=None)
@given(
    st.lists(st.binary(max_size=50), max_size=3),
    st.integers(1, 2000),
    st.sampled_from([bytes, *COMPRESSORS.values()]),
    st.sampled_from([1, 7, 5000]),
)
def test_any_capture_is_read_unchanged_from_a_pipe(parts, count, compress, step_bytes):
    parts = [PCAP_HEADER, *(part * (count if compress is not bytes else 1) for part in parts)]
    assert open_capture(Pipe(b"".join(map(compress, parts)), step_bytes)).read() == b"".join(parts)


def test_without_the_lz4_package_the_error_says_what_to_do(monkeypatch):
    packed = lz4.frame.compress(b"capture")
    monkeypatch.setitem(sys.modules, "lz4.frame", None)
    with pytest.raises(InvalidInputError, match="decompress it with lz4 -d"):
        open_expanded(io.BytesIO(packed), 100)
