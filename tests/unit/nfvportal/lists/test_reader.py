"""The one reader of lists, and the tables that devices make of them."""

import gzip
import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nfvportal.agent.lists import TABLE, unpack
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs import block_lists
from nfvportal.common.inputs.block_lists import read_names, read_prefixes
from nfvportal.common.name_lists import NameTable, blocked_by


@pytest.mark.parametrize(
    "line",
    [
        "dice.example",
        " DICE.Example. ",
        "dice.example # it is no games site",
        "0.0.0.0 dice.example",
        "127.0.0.1\tdice.example localhost # no",
        ":: dice.example",
        "||dice.example^",
        "||dice.example^$important",
        "*.dice.example",
        ".dice.example",
        "address=/dice.example/0.0.0.0",
        "local=/dice.example/",
        "https://dice.example:8443/",
        "\ufeffdice.example\r",
    ],
)
def test_each_format_gives_the_same_name(line):
    found = read_names(f"[Adblock Plus 2.0]\n! Title: it\n# no\n127.0.0.1 localhost\n\n{line}\n")
    assert (list(found.entries), found.skipped) == (["dice.example"], [])


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("news.example##.sponsored-box", "how a page looks"),
        ("news.example,other.example#@#.ad", "how a page looks"),
        ("||news.example/ads/*", "rule for URLs"),
        ("||news.example^$third-party", "only to some requests"),
        ("10.0.0.5 intranet.example", "real address"),
        ("server=/corp.example/10.0.0.53", "redirects"),
        ("dice.example games site", "not names"),
        ("https://news.example/page", "one page"),
        ("192.0.2.7", "is an address"),
        ("it", "public suffix"),
        ("*.co.uk", "public suffix"),
        ("<html>", "not a name"),
    ],
)
def test_what_would_block_too_much_is_skipped_with_its_line(line, reason):
    found = read_names(f"a.example\n{line}")
    assert list(found.entries) == ["a.example"]
    assert [(each.line, reason in each.reason) for each in found.skipped] == [(2, True)]


def test_a_public_suffix_counts_once_it_is_confirmed():
    assert list(read_names("zip\n||co.uk^", allows_suffixes=True).entries) == ["zip", "co.uk"]


@given(st.text(st.characters(exclude_characters="\r\n"), max_size=60), st.sampled_from("#!"))
def test_no_comment_blocks_anything(text, mark):
    assert not read_names(f"{mark}{text}").entries
    assert read_names(f"a.example # {text}").entries.keys() <= {"a.example"}


def test_addresses_are_read_as_feeds_write_them():
    found = read_prefixes(
        "192.0.2.9/24 ; SBL1\n198.51.100.7\t9\n2001:DB8::/32\n10.0.0.0/8\n0.0.0.0/0\na.example"
    )
    assert list(found.entries) == ["192.0.2.0/24", "198.51.100.7/32", "2001:db8::/32"]
    assert [each.line for each in found.skipped] == [4, 5, 6]


def test_too_many_names_are_refused(monkeypatch):
    monkeypatch.setattr(block_lists, "NAMES_MAX", 2)
    with pytest.raises(InvalidInputError, match="at most 2 names"):
        read_names("a.example\nb.example\nc.example")


def test_a_device_s_table_has_the_entries_and_the_list_s_own_exceptions(tmp_path):
    found = read_names("||ads.example^\n@@||ok.ads.example^\n@@||unrelated.example^")
    assert found.exceptions == {"ok.ads.example"}
    content = gzip.compress(b"!ok.ads.example\nads.example\n")
    with pytest.raises(OSError, match="checksum"):
        unpack(content, tmp_path / "other")
    unpack(content, folder := tmp_path / hashlib.sha256(content).hexdigest())
    lists = {"ads": NameTable(folder / TABLE)}
    assert blocked_by("x.ads.example", lists).reason == "ads.example in the list ads"
    assert [blocked_by(name, lists) for name in ("x.ok.ads.example", "bads.example", "example")] == [None] * 3
