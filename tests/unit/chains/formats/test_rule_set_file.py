"""Rule sets as they are delivered."""

import gzip
import io
import lzma
import tarfile
import zipfile

import pytest

from apps.chains.formats.rule_set_file import read_rule_set
from nfvportal.common.errors import InvalidInputError

ONE, TWO = (f'alert tcp any any -> any any (msg:"café {sid}"; sid:{sid};)' for sid in (1, 2))
TEXT = f"# header\n{ONE}\n#{ONE}\n{TWO}\n"
FILES = {
    "rules/b.rules": TWO,
    "rules/a.rules": ONE,
    "rules/emerging-deleted.rules": ONE,
    "rules/._a.rules": "\0",
    "rules/sid-msg.map": "1 || x",
}


def tar():
    with tarfile.open(fileobj=(file := io.BytesIO()), mode="w:gz") as archive:
        for name, text in FILES.items():
            info = tarfile.TarInfo(name)
            info.size = len(text.encode())
            archive.addfile(info, io.BytesIO(text.encode()))
    return file.getvalue()


def zipped():
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        for name, text in FILES.items():
            archive.writestr(name, text)
    return file.getvalue()


def lines(data):
    return gzip.decompress(read_rule_set(data, "a.rules").content).splitlines()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("pack", [bytes, gzip.compress, lzma.compress])
def test_a_file_keeps_its_rules_and_their_line_numbers(encoding, newline, pack):
    assert lines(pack(TEXT.replace("\n", newline).encode(encoding))) == [b"", ONE.encode(), b"", TWO.encode()]


@pytest.mark.parametrize("make", [tar, zipped])
def test_an_archive_gives_its_rule_files(make):
    assert lines(make()) == [b"# file: a.rules", ONE.encode(), b"# file: b.rules", TWO.encode()]


def test_commented_rules_set_the_bits_that_others_test():
    def rule(sid, bits):
        return f"alert ip any any -> any any ({bits} sid:{sid};)"

    used = rule(1, "flowbits:isset,a|z;")
    commented = (
        "flowbits:set,a; flowbits:isset,b;",
        "flowbits:set,b;",
        "flowbits:set,c;",
        "flowbits:set,a; lua:x;",
    )
    text = "\n#".join([used, *(rule(*one) for one in enumerate(commented, 2))])
    added = [rule(sid, f"noalert; {commented[sid - 2]}") for sid in (2, 3)]
    assert [line.decode() for line in lines(text.encode())] == [used, *added]


def test_other_bytes_indented_and_continued_rules_are_read():
    assert lines(ONE.encode("latin-1")) == [ONE.encode("latin-1")]
    assert lines(("  " + ONE.replace("; sid", "; \\\nsid")).encode()) == [ONE.encode()]


@pytest.mark.parametrize(
    ("rule", "reason"),
    [
        (TWO.replace("sid", "lua:a.lua; sid"), "the keyword lua is not allowed"),
        (
            TWO.replace("sid", "data\\\nset:isset,a,load /etc/passwd; sid"),
            "the keyword dataset is not allowed",
        ),
        (TWO.replace("café", "x" * 9000), "at most 8,190 bytes"),
        (TWO[:45], "incomplete"),
        ("include other.rules", "not a rule"),
    ],
)
def test_offending_rules_are_skipped_and_counted(rule, reason):
    read = read_rule_set(f"{ONE}\n{rule}\n".encode(), "a.rules")
    assert (gzip.decompress(read.content).decode(), read.rule_count, read.skipped_count) == (f"{ONE}\n", 1, 1)
    assert read.first_skipped.startswith("a.rules line 2: ")
    assert reason in read.first_skipped


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (b"", "no Suricata rule"),
        (b"<html>Log in</html>", "line 1: this is not a rule"),
        ("alert\N{NO-BREAK SPACE}ip any any -> any any (sid:1;)".encode(), "line 1: it has a no-break space"),
        (tar()[:-40], "truncated"),
    ],
)
def test_a_file_without_usable_rules_is_rejected(data, error):
    with pytest.raises(InvalidInputError, match=error):
        read_rule_set(data, "a.rules")
