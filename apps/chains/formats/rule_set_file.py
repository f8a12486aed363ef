"""Reads a rule set as vendors and ``suricata-update`` deliver it: a .rules file, plain or compressed, or an archive."""

import gzip
import io
import re
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from typing import Final, NamedTuple

from apps.chains.engine.programs.library import shipped_manifests
from apps.chains.engine.programs.rule_text import RULE_BYTES_MAX, RuleLine, rule_lines
from nfvportal.inputs.compression import open_expanded
from nfvportal.inputs.text import check_size, decode
from nfvportal.lib.errors import InvalidInputError

TEXT_BYTES_MAX: Final = 200_000_000
_INDENTED: Final = re.compile(r"^[ \t]+(?=(?:alert|drop|pass|reject\w*)[ \t]+\S[^(\n]*\()", re.MULTILINE)


class ReadRules(NamedTuple):
    """The allowed rules, compressed with gzip, and how many others were skipped."""

    content: bytes
    rule_count: int
    skipped_count: int
    first_skipped: str


def read_rule_set(data: bytes, source: str) -> ReadRules:
    """Return the rules in a file. Those of a single file keep their line numbers.

    Raises:
        InvalidInputError: it is damaged, too large, or has no rule that may be used.
    """
    lines: list[str] = []
    skipped: list[str] = []
    try:
        for name, content in _files(data, source):
            offset = len(lines)
            for rule in rule_lines(_INDENTED.sub("", _text(content, name))):
                if reason := _restriction(rule):
                    skipped.append(f"{name} line {rule.number}: {reason}")
                else:
                    lines += [""] * (offset + rule.number - 1 - len(lines)) + [rule.text]
    except (EOFError, tarfile.TarError, zipfile.BadZipFile, zlib.error, RuntimeError) as error:
        raise InvalidInputError(source, f"cannot be unpacked: {error}") from error
    first = "".join(letter if letter.isprintable() else " " for letter in "".join(skipped[:1])[:400])
    if not lines:
        raise InvalidInputError(source, "has no Suricata rule that can be used" + (first and f"; {first}"))
    text = "\n".join([*lines, ""]).encode(errors="surrogateescape")
    return ReadRules(gzip.compress(text, 6, mtime=0), sum(map(bool, lines)), len(skipped), first)


def _restriction(rule: RuleLine) -> str:
    if not rule.is_rule:
        return "this is not a rule"
    if not rule.text.endswith(")") and ";)" not in rule.text.replace(" ", ""):
        return "the rule is incomplete"
    if len(rule.text.encode(errors="surrogateescape")) > RULE_BYTES_MAX:
        return f"Suricata reads at most {RULE_BYTES_MAX:,} bytes of a rule"
    return shipped_manifests()["suricata_ids"].restriction(rule.text)


def _files(data: bytes, source: str) -> Iterator[tuple[str, bytes]]:
    data = open_expanded(io.BytesIO(data), TEXT_BYTES_MAX).read() if data else data
    check_size(len(data), source, TEXT_BYTES_MAX)
    if data[257:262] == b"ustar":
        with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as tar:
            members = [one for one in tar if one.isfile() and _is_wanted(one.name)]
            check_size(sum(one.size for one in members), source, TEXT_BYTES_MAX)
            for member in sorted(members, key=lambda one: one.name):
                yield member.name, (tar.extractfile(member) or io.BytesIO()).read()
    elif data.startswith(b"PK\x03\x04"):
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            entries = [one for one in archive.infolist() if _is_wanted(one.filename)]
            check_size(sum(one.file_size for one in entries), source, TEXT_BYTES_MAX)
            for entry in sorted(entries, key=lambda one: one.filename):
                yield entry.filename, archive.read(entry)
    else:
        yield source, data


def _is_wanted(path: str) -> bool:
    """Vendors keep their withdrawn rules in ``*deleted.rules``; macOS adds files that start with a dot."""
    name = path.rpartition("/")[2].lower()
    return name.endswith(".rules") and not name.endswith("deleted.rules") and not name.startswith(".")


def _text(content: bytes, name: str) -> str:
    """Suricata matches bytes, so those of a file that is not UTF-16 or UTF-32 are kept as they are."""
    if b"\0" in content[:4096]:
        text = decode(content, name, TEXT_BYTES_MAX)
    else:
        text = content.decode(errors="surrogateescape")
    return re.sub(r"\r\n?", "\n", text).replace("\n\ufeff", "\n").lstrip("\ufeff")
