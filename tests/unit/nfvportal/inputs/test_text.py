"""Text files in any supported encoding."""

import gzip

import pytest

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import decode, read_text

TEXT = "name,title\r\nms,Münster Süd – 5 €\r\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_utf_8_and_byte_order_marks_need_no_declaration(encoding):
    assert decode(TEXT.encode(encoding), "a.csv") == TEXT


@pytest.mark.parametrize(
    ("name", "encoding"),
    [("Plzeň", "cp1250"), ("Győr", "cp1250"), ("Уфа", "cp1251"), ("Köln", "cp1252"), ("Köln", "utf-16-le")],
)
def test_another_encoding_is_never_guessed(name, encoding):
    with pytest.raises(InvalidInputError, match=r"a\.csv line 1: .*save it as UTF-8"):
        decode(name.encode(encoding), "a.csv")
    assert decode(name.encode(encoding), "a.csv", encoding=encoding) == name
    assert decode(name.encode("utf-8-sig"), "a.csv", encoding=encoding) == name


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("name\nKöln\n".encode() + "Süd\n".encode("cp1252"), "a.csv line 3: is not valid UTF-8"),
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
