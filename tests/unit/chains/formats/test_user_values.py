"""Chain files with values as users type them."""

from pathlib import Path

import pytest

from apps.chains.engine.nfs.registry import make_nf
from apps.chains.formats.chain_file import ChainFileError, chain_file_read, chain_file_write
from apps.chains.formats.definition import definition_parse
from apps.chains.formats.planning import file_plan

CASES = Path(__file__).parent / "cases"
FILE = """\
name: 2024
title: No
rate_pps: 1.5 Mpps
is_one_way: yes
keeps_awake: Off
match: {proto: TCP, dst_port: [443, 20-23, "80, 8080"]}
nfs:
  - name: fw
    type: firewall
    params:
      is_stateful: no
      rules:
        - {action: Deny, proto: TCP, dst_port: 20 - 23, src_port: [010, "80, 443"]}
  - {name: limit, type: rate_limiter, params: {rate_bps: 50 Mbit/s, burst_bytes: 1e5}}
  - {name: ids, type: ids, params: {signatures: [{name: 1.10, pattern_hex: 0010}]}}
  - name: 1e3
    type: monitor
    params:
servers: [{name: a, cores: "4", link_bps: 1G}]
nf_types: {scrubber: {profile: {drops: yes}}}
"""


def test_off_and_exponents_are_planned():
    off = chain_file_read((CASES / "chain-replan-off.yml").read_bytes())
    exponent = chain_file_read((CASES / "chain-exponent.yml").read_bytes())
    assert off.definition["replan"] == "off"
    assert file_plan(exponent).chain.rate_pps == 2000
    assert file_plan(off).as_json()["kind"] != "infeasible"


@pytest.mark.parametrize(
    ("name", "line", "field"),
    [
        ("chain-port-range-colon.yml", 5, "match.dst_port[0]"),
        ("chain-firewall-port-range.yml", 10, "nfs[0].params.rules[0].dst_port"),
    ],
)
def test_a_port_range_with_a_colon_is_rejected(name, line, field):
    with pytest.raises(ChainFileError, match="hyphen instead of a colon") as caught:
        chain_file_read((CASES / name).read_bytes())
    assert (caught.value.line, caught.value.field) == (line, field)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_values_are_normalised(encoding):
    file = chain_file_read(FILE.encode(encoding))
    chain = file.definition
    assert (chain["name"], chain["title"], chain["rate_pps"]) == ("2024", "No", 1_500_000)
    assert (chain["is_one_way"], chain["keeps_awake"]) == (True, False)
    assert chain["match"] == {"proto": "tcp", "dst_port": [20, 21, 22, 23, 80, 443, 8080]}
    firewall, limiter, *_ = (make_nf(nf["type"], nf["params"]) for nf in chain["nfs"])
    assert chain["nfs"][0]["params"] == {
        "is_stateful": False,
        "rules": [{"action": "deny", "proto": "tcp", "dst_port": "20-23", "src_port": ["010", "80", "443"]}],
    }
    assert firewall.rules[0].match.dst_port.ranges == ((20, 23),)
    assert firewall.rules[0].match.src_port.ranges == ((10, 10), (80, 80), (443, 443))
    assert limiter.rate_bps == 50_000_000
    assert chain["nfs"][2]["params"] == {"signatures": [{"name": "1.10", "pattern_hex": "0010"}]}
    assert chain["nfs"][3]["name"] == "1e3"
    assert file.servers[0]["link_bps"] == 1e9
    assert file.types["scrubber"].profile.drops is True
    assert definition_parse(chain) == chain
    assert chain_file_read(chain_file_write(chain)).definition == chain


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("1.5 Mpps", "50.000", "line 3: rate_pps: '50.000' is ambiguous"),
        ("1.5 Mpps", "2,000", "line 3: rate_pps: '2,000' is ambiguous"),
        ("1.5 Mpps", "50 Mbit/s", "line 3: rate_pps: must be a number"),
        ("1.5 Mpps", "1:30", "line 3: rate_pps: must be a number"),
        ("is_one_way: yes", "is_one_way: perhaps", "line 4: is_one_way: must be yes or no"),
        ("20-23,", "20-60,", "line 6: match.dst_port[1]: must be at most 16 ports"),
        ("20-23,", "20-35,", "line 6: match.dst_port: must be at most 16 ports"),
        ("20-23,", "'8,080',", "line 6: match.dst_port[1]: must be ports or ranges"),
        ("50 Mbit/s", "50.000", "line 14: nfs[1].params.rate_bps: '50.000' is ambiguous"),
        ("50 Mbit/s", "50 MB/s", "line 14: nfs[1].params.rate_bps: '50 MB/s' may mean bytes"),
        ("keeps_awake: Off", "title: x", "line 5: title: is given twice, in lines 2 and 5"),
    ],
)
def test_ambiguous_values_are_rejected(old, new, message):
    with pytest.raises(ChainFileError) as caught:
        chain_file_read(FILE.replace(old, new))
    assert str(caught.value).startswith(message)
