"""Chains in YAML: what is written is read; errors name line and field; exports for others."""

import contextlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.chains.formats.chain_file import FILE_MAX_CHARS, ChainFileError, chain_file_read, chain_file_write
from apps.chains.formats.definition import definition_parse
from apps.chains.formats.planning import file_plan, random_packets
from tests.support.examples import examples
from tests.unit.chains.formats.sample_file import FILE


def test_everything_is_read() -> None:
    file = chain_file_read(FILE)
    assert file.definition["match"] == {
        "src": "10.0.0.0/8", "dst": "192.168.0.0/16", "proto": "tcp", "dst_port": [80, 443],
    }  # fmt: skip
    assert file.definition["nfs"][1]["service"] == {"mean_us": 12.5, "scv": 0.2, "is_waiting": False}
    assert (file.definition["replan"], file.definition["slo_p99_ms"]) == ("apply", 2.5)
    assert file.servers == ({"name": "dc-server-1", "cores": 4.0, "link_bps": 1e9},)
    assert file.types["scrubber"].profile.drops
    assert file.constants is not None
    assert file.constants.hop_us == 12


def test_what_is_written_is_read_again() -> None:
    definition = chain_file_read(FILE).definition
    assert chain_file_read(chain_file_write(definition)).definition == definition


@pytest.mark.parametrize(
    ("old", "new", "line", "field"),
    [
        ("rate_pps: 1500", "rate_pps: fast", 4, "rate_pps"),
        ("rate_pps: 1500", "rate_pps: .inf", 4, "rate_pps"),
        ("rate_pps: 1500\n", "", 2, "rate_pps"),
        ("name: branch", "name: Branch", 2, "name"),
        ("dst_port: [443, 80]", "dst_port: [443, 99999]", 8, "match.dst_port[1]"),
        ("type: firewall", "typ: firewall", 11, "nfs[0].typ"),
        ("default: accept", 'default: "\\0"', 12, "nfs[0].params"),
        ("mean_us: 12.5", "mean_us: 0", 16, "nfs[1].service.mean_us"),
        ("- name: scrub", "- name: fw", 14, "nfs[1].name"),
        ("cores: 4", "cores: none", 20, "servers[0].cores"),
        ("reads: [ip_src], drops", "reads: [ip_sorce], drops", 24, "nf_types.scrubber.profile.reads[0]"),
        ("title: Scrubber", "title: [1]", 23, "nf_types.scrubber.title"),
        ("hop_us: 12", "hop: 12", 25, "constants.hop"),
        ("title: Branch office", "name: twice", 3, "name"),
        ("title: Branch office", "titel: x", 3, "titel"),
    ],
)
def test_errors_name_line_and_field(old: str, new: str, line: int, field: str) -> None:
    assert old in FILE
    with pytest.raises(ChainFileError) as refused:
        chain_file_read(FILE.replace(old, new))
    assert (refused.value.line, refused.value.field) == (line, field)
    assert str(refused.value).startswith(f"line {line}: {field}: ")


@pytest.mark.parametrize(
    ("text", "line"),
    [("", 1), ("- a", 1), ("name: [", 1), ("a: &x 1\nb: *y", 2), ("a: 1\nb: !!python/name:os.system\n", 2),
     ("a: 1\nb: 2001-99-99\n", 1), ("\t", 1), ("a: \x00", 1), ("[" * 5000, 1), ("x" * (FILE_MAX_CHARS + 1), 1),
     ("? [a, b]\n: 1\n", 1), ("a: " + "{a: " * 30 + "1" + "}" * 30, 1)],
)  # fmt: skip
def test_what_is_no_chain_is_refused_with_its_line(text: str, line: int) -> None:
    with pytest.raises(ChainFileError) as refused:
        chain_file_read(text)
    assert refused.value.line == line


@given(st.text(max_size=200))
@settings(max_examples=examples(200), deadline=None)
def test_any_text_is_read_or_refused(text: str) -> None:
    with contextlib.suppress(ChainFileError):
        chain_file_read(text)


names = st.from_regex(r"[a-z0-9][a-z0-9-]{0,20}", fullmatch=True)
values = st.one_of(st.integers(-99, 99), st.booleans(), st.text("xyz: #", max_size=6))
nfs = st.lists(
    st.fixed_dictionaries(
        {"name": names, "type": names},
        optional={
            "params": st.dictionaries(st.text("abc_", min_size=1, max_size=5), values, max_size=3),
            "is_state_advisory": st.booleans(),
            "service": st.fixed_dictionaries({"mean_us": st.floats(0.1, 1e5)}),
        },
    ),
    min_size=1,
    max_size=6,
    unique_by=lambda nf: nf["name"],
)


@given(
    names,
    st.text("abc äß:#'\"-", max_size=30),
    nfs,
    st.floats(0.01, 1e8),
    st.one_of(st.none(), st.floats(0.01, 1e4)),
)
@settings(max_examples=examples(100), deadline=None)
def test_any_chain_survives_a_file(
    name: str, title: str, rows: list[object], rate: float, slo: float | None
) -> None:
    if name in ("new", "catalogue", "plans", "analyse", "what-if", "import"):
        return
    definition = definition_parse(
        {"name": name, "title": title, "nfs": rows, "rate_pps": rate, "slo_p99_ms": slo}
    )
    assert chain_file_read(chain_file_write(definition)).definition == definition


VPN = '{name: first, type: vpn, params: {key: "0123456789abcdef0123"}}'
LIMITED = "{name: second, type: policer, params: {rate_bps: 2000000, burst_bytes: 20000}}"
HIDDEN_ORDERS = {
    "a protocol that a new header takes over": (
        "{name: first, type: relabel}",
        "{name: second, type: tag}",
        "{relabel: {profile: {reads: [ip_proto], writes: [ip_proto]}}, "
        "tag: {profile: {reads: [ip_src], adds_header: true}}}",
    ),
    "lengths that a policer counts": (
        VPN,
        LIMITED,
        "{policer: {profile: {drops: true, drop_reads: [rate], state: shared}, implementation: rate_limiter}}",
    ),
    "a reason to drop that nobody declared": (
        VPN,
        LIMITED,
        "{policer: {profile: {drops: true, drop_reads: [], state: shared}, implementation: rate_limiter}}",
    ),
    "a type of which nothing is known": (
        "{name: first, type: new}",
        "{name: second, type: monitor}",
        "{new: {title: New}}",
    ),
}


@pytest.mark.parametrize("name", HIDDEN_ORDERS)
def test_what_depends_on_each_other_out_of_sight_keeps_its_order(name: str) -> None:
    first, second, types = HIDDEN_ORDERS[name]
    text = f"name: hidden\nrate_pps: 2000\nnfs: [{first}, {second}]\nnf_types: {types}\n"
    planned = file_plan(chain_file_read(text))
    assert [pair["kind"] for pair in planned.as_json()["pairs"]] == ["no"]
    assert planned.verify(random_packets(planned.chain, 300, 1), 1).difference is None
