"""Text files in any supported encoding."""

import gzip

import pytest

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import decode, read_text

TEXT = "name,title\r\nms,Münster Süd – 5 €\r\n"


@pytest.mark.parametrize(
    "encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252"]
)
def test_encodings(encoding):
    assert decode(TEXT.encode(encoding), "a.csv") == TEXT


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("name\nKöln\n".encode() + "Süd\n".encode("cp1252"), "a.csv line 3: .*mixes encodings"),
        ("name\nМосква".encode("cp1251"), "a.csv line 2: .*save the file as UTF-8"),
        ("name\nMünster".encode("mac-roman"), "line 2: .*save the file as UTF-8"),
        ("name\nMünster".encode("cp850"), "line 2: .*save the file as UTF-8"),
        ("name\nWrocław".encode("cp1250"), "line 2: .*save the file as UTF-8"),
        (b"name\na\x00", "line 2: contains a NUL"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", r"\.xls\).*save a table as \.xlsx or CSV"),
        (b"PK\x03\x04" + bytes(26) + b"mimetypeapplication/vnd.oasis.opendocument", r"\.ods"),
        (b"%PDF-1.7", "PDF"),
        (gzip.compress(b"name", mtime=0), "gunzip"),
    ],
)
def test_other_encodings_and_formats_are_named(data, message):
    with pytest.raises(InvalidInputError, match=message):
        decode(data, "a.csv")


def test_large_and_missing_files(tmp_path):
    path = tmp_path / "a.csv"
    with pytest.raises(InvalidInputError, match="cannot be read"):
        read_text(path)
    path.write_text("12345")
    assert read_text(path, 5) == "12345"
    with pytest.raises(InvalidInputError, match="at most 4 bytes"):
        read_text(path, 4)
