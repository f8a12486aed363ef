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
from apps.chains.engine.programs.rule_text import (
    FILE_MARK,
    RULE_BYTES_MAX,
    RuleLine,
    flow_bits,
    rule_lines,
    sid_of,
    with_action,
)
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.compression import open_expanded
from nfvportal.common.inputs.text import check_size, decode

TEXT_BYTES_MAX: Final = 200_000_000
_INDENTED: Final = re.compile(r"^[ \t]+(?=(?:alert|drop|pass|reject\w*)[ \t]+\S[^(\n]*\()", re.MULTILINE)
_COMMENTED_SETTER: Final = re.compile(
    r"^#[ \t]*(alert[ \t].*flowbits[ \t]*:[ \t]*set\b.*\))[ \t]*$", re.MULTILINE
)


class ReadRules(NamedTuple):
    """The allowed rules, compressed with gzip, and how many others were skipped."""

    content: bytes
    rule_count: int
    skipped_count: int
    first_skipped: str


def read_rule_set(data: bytes, source: str, *, may_be_empty: bool = False) -> ReadRules:
    """Return the rules in a file. Those of a single file keep their line numbers.

    A commented rule that sets a flow bit which others test is kept without its alert, as ``suricata-update`` does.

    Args:
        may_be_empty: accept a file that has only comments.

    Raises:
        InvalidInputError: it is damaged, too large, or has no rule that may be used.
    """
    lines: list[str] = []
    skipped: list[str] = []
    commented: list[str] = []
    try:
        for name, content in _files(data, source):
            if name != source:
                lines.append(FILE_MARK + _printable(name.rpartition("/")[2]))
            offset, text = len(lines), _text(content, name)
            commented += _COMMENTED_SETTER.findall(text)
            for rule in rule_lines(_INDENTED.sub("", text)):
                if reason := _restriction(rule):
                    skipped.append(f"{name} line {rule.number}: {reason}")
                else:
                    lines += [""] * (offset + rule.number - 1 - len(lines)) + [rule.text]
    except (EOFError, tarfile.TarError, zipfile.BadZipFile, zlib.error, RuntimeError) as error:
        raise InvalidInputError(source, f"cannot be unpacked: {error}") from error
    first, rules = _printable("".join(skipped[:1])), [line for line in lines if line and line[0] != "#"]
    if not rules and (skipped or not data or not may_be_empty):
        raise InvalidInputError(source, "has no Suricata rule that can be used" + (first and f"; {first}"))
    added = _needed_setters(rules, commented)
    content = "\n".join([*lines, *added, ""]).encode(errors="surrogateescape")
    return ReadRules(gzip.compress(content, 6, mtime=0), len(rules) + len(added), len(skipped), first)


def _printable(text: str) -> str:
    return "".join(letter if letter.isprintable() else " " for letter in text[:400])


def _needed_setters(rules: list[str], commented: list[str]) -> list[str]:
    """Return the commented rules that set the bits which the rules test, or which those added test in turn."""
    sids = set(map(sid_of, rules)) if commented else set()
    left = {sid_of(rule): rule for rule in commented if sid_of(rule) not in sids}
    left = {sid: rule for sid, rule in left.items() if not _restriction(RuleLine(0, rule))}
    added: list[str] = []
    while left and (tested := {bit for rule in rules for bit in flow_bits(rule, "isset", "isnotset")}):
        found = [left.pop(sid) for sid in list(left) if flow_bits(left[sid], "set") & tested]
        rules = [silent for rule in found if (silent := with_action(rule, "disabled"))]
        added += rules
    return added


def _restriction(rule: RuleLine) -> str:
    if "\N{NO-BREAK SPACE}" in rule.text.partition("(")[0]:
        return "it has a no-break space; use an ordinary space"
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
