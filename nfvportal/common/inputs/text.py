"""Decodes text files. The encoding is never guessed: a wrong guess would silently change names."""

import codecs
import re
from pathlib import Path
from typing import Final

from nfvportal.common.errors import InvalidInputError

MAX_TEXT_BYTES: Final = 5_000_000

# UTF-32 comes first: its little-endian mark starts with that of UTF-16.
_BYTE_ORDER_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "UTF-32-LE"),
    (codecs.BOM_UTF32_BE, "UTF-32-BE"),
    (codecs.BOM_UTF8, "UTF-8"),
    (codecs.BOM_UTF16_LE, "UTF-16-LE"),
    (codecs.BOM_UTF16_BE, "UTF-16-BE"),
)
_SAVE_TABLE: Final = "save a table as .xlsx or CSV"
_BINARY_FORMATS: Final = (
    (
        rb"\xd0\xcf\x11\xe0",
        f"an Excel 97-2003 (.xls) or password-protected file; {_SAVE_TABLE} without a password",
    ),
    (rb"PK\x03\x04.{26}mimetypeapplication/vnd\.oasis", f"an OpenDocument file (.ods); {_SAVE_TABLE}"),
    (rb"PK\x03\x04.*xl/workbook\.bin", f"an Excel binary workbook (.xlsb); {_SAVE_TABLE}"),
    (rb"PK\x03\x04.*xl/workbook", "an Excel workbook (.xlsx), but a text file is expected here"),
    (rb"PK\x03\x04.*word/document", "a Word document; save its content as plain text"),
    (rb"PK\x03\x04.*Index/Document\.iwa", "an Apple Numbers or Pages file; export a table as .xlsx or CSV"),
    (rb"PK\x03\x04", "a ZIP archive; extract it with unzip"),
    (rb"%PDF-", "a PDF document; export the data again from the program that created it"),
    (rb"\{\\rtf", "a rich text (RTF) document; save it as plain text"),
    (rb"\x1f\x8b", "compressed with gzip; decompress it with gunzip"),
    (rb"BZh[1-9]1AY&SY", "compressed with bzip2; decompress it with bunzip2"),
    (rb"\xfd7zXZ\x00", "compressed with xz; decompress it with unxz"),
    (rb"\x28\xb5\x2f\xfd", "compressed with zstd; decompress it with unzstd"),
    (rb"7z\xbc\xaf", "a 7-Zip archive; extract it with 7z x"),
    (rb"SQLite format 3\x00", "an SQLite database; export a table with sqlite3 -csv -header"),
    (rb"\x89PNG|\xff\xd8\xff|GIF8[79]a", "an image, but a text file is expected here"),
)


class UnknownEncodingError(InvalidInputError):
    """The bytes are not text in the encoding that applies, so the user must name another."""


def place(source: str, line: int | None = None, field: str = "") -> str:
    """Return a position for an error message, such as ``sites.csv line 4 name``. Empty parts are omitted."""
    return " ".join(part for part in (source, f"line {line}" if line else "", field) if part)


def is_storable(text: str) -> bool:
    """Whether PostgreSQL can store a text: it has no NUL and no lone surrogate."""
    return not re.search("[\x00\ud800-\udfff]", text)


def check_size(size_bytes: int, source: str, max_bytes: int = MAX_TEXT_BYTES) -> None:
    """Raise ``InvalidInputError`` if the input is larger than ``max_bytes``."""
    if size_bytes > max_bytes:
        raise InvalidInputError(source, f"is too large: must be at most {max_bytes:,} bytes")


def read_bytes(path: Path, max_bytes: int = MAX_TEXT_BYTES) -> bytes:
    """Return a file's content, reading at most ``max_bytes`` + 1 bytes.

    Raises:
        InvalidInputError: the file is unreadable or too large.
    """
    try:
        with path.open("rb") as file:
            data = file.read(max_bytes + 1)
    except OSError as error:
        raise InvalidInputError(str(path), f"cannot be read: {error.strerror}") from error
    check_size(len(data), str(path), max_bytes)
    return data


def read_text(path: Path, max_bytes: int = MAX_TEXT_BYTES) -> str:
    """Return a file's text; see ``read_bytes`` and ``decode``."""
    return decode(read_bytes(path, max_bytes), str(path), max_bytes)


def decode(
    data: bytes, source: str, max_bytes: int = MAX_TEXT_BYTES, encoding: str = "", errors: str = "strict"
) -> str:
    """Return the text of a file, without its byte order mark. Line endings are kept.

    Args:
        source: names the input in errors.
        encoding: the one that the user declared; by default, UTF-8. A byte order mark overrides it.
        errors: as for ``bytes.decode``.

    Raises:
        InvalidInputError: the input is too large, or is not text in that encoding.
    """
    check_size(len(data), source, max_bytes)
    for signature, description in _BINARY_FORMATS:
        if re.match(signature, data, re.DOTALL):
            raise InvalidInputError(source, f"is {description}")
    encoding = next((name for mark, name in _BYTE_ORDER_MARKS if data.startswith(mark)), encoding or "UTF-8")
    try:
        text = data.decode(encoding, errors)
    except LookupError as error:
        raise InvalidInputError(source, f"has the unknown charset {encoding}") from error
    except UnicodeError as error:
        before = (
            data[: error.start].decode(encoding, "replace") if isinstance(error, UnicodeDecodeError) else ""
        )
        cause = f"is not valid {encoding}, and its encoding cannot be known from its bytes; save it as UTF-8"
        raise UnknownEncodingError(place(source, _line_after(before)), cause) from error
    if (position := text.find("\x00")) >= 0:
        cause = (
            "contains a NUL byte: it is not text, or is UTF-16 without a byte order mark; save it as UTF-8"
        )
        raise UnknownEncodingError(place(source, _line_after(text[:position])), cause)
    return text.lstrip("\ufeff")


def _line_after(text: str) -> int:
    return len(re.findall(r"\r\n?|\n", text)) + 1
