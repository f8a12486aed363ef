"""Manifests without their programs: what they reject, and what becomes of parameters and output."""

import json

import pytest
import yaml

from apps.chains.engine.nfs.alerts import alert_fields
from apps.chains.engine.programs.library import read_manifest, shipped_manifests
from apps.chains.engine.programs.manifest import Manifest, render_command
from apps.chains.engine.programs.output import COUNTERS_MAX, OutputParser
from apps.chains.engine.programs.templates import render_file
from nfvportal.common.errors import InvalidInputError

MINIMAL = {
    "type": "custom",
    "title": "Custom",
    "attachment": "passive",
    "parameters": {"properties": {"text": {"type": "string", "format": "multiline"}}},
    "command": ["program", "{{ params.text }}"],
}
HEADER = "alert tcp any any -> any any "


def manifest(**fields: object) -> Manifest:
    return read_manifest(json.dumps(MINIMAL | fields), "custom.yaml")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"type": "My NF"}, "type.*lower-case"),
        ({"comand": []}, "comand.*not a known field"),
        ({"command": "program -x"}, "command.*list"),
        ({"command": ["{{ params.text }}"]}, "without a placeholder"),
        ({"command": ["a", "{{ params.txet }}"]}, "unknown placeholder params.txet; known: .*params.text"),
        ({"files": {"a": "{{ 1 + 1 }}"}}, "malformed placeholder"),
        ({"files": {"../a": ""}}, "without a folder"),
        ({"files": {"a": ""}, "links": {"a": ["b"]}}, "links.a.*other than a"),
        ({"profile": {"drops": True}}, "attachment is passive"),
        ({"profile": {"flags": ["generates"]}}, "profile.flags"),
        ({"ready": "("}, "ready.*regular expression"),
        ({"reload": {"signal": "SIGHUP", "parameters": ["text"]}}, "part of the command"),
        ({"output": [{"regex": "a", "add": {"pid": 1}}]}, "reserved counter name pid"),
        ({"output": [{"regex": "a", "alert": {"signature": "a"}}]}, "alert.proto.*required"),
        ({"intercept_port": 80}, "intercept_port.*needs the attachment two_sided"),
        ({"attachment": "two_sided", "intercept_port": 70000}, "intercept_port.*65535"),
        ({"keeps_connections": True}, "keeps_connections.*needs intercept_port"),
        ({"intercept_bypass": "192.0.2.1"}, "intercept_bypass.*needs intercept_port"),
        (
            {"attachment": "two_sided", "intercept_port": 80, "intercept_bypass": ["10.0.0.1/8"]},
            "intercept_bypass.*host bits",
        ),
        ({"attachment": "two_sided", "profile": {"drops": True}}, "profile.*must be left out"),
        ({"extends": "snort"}, "extends.*suricata_ids"),
    ],
)
def test_errors_name_the_file_and_the_cause(fields: dict[str, object], message: str) -> None:
    with pytest.raises(InvalidInputError, match=f"custom.yaml.*{message}"):
        manifest(**fields)


def test_a_value_of_the_wrong_type_is_never_a_crash() -> None:
    names = (
        "requires profile forbidden files links check ready errors timeout_s reload output extends version"
    )
    for name in [*MINIMAL, *names.split()]:
        with pytest.raises(InvalidInputError, match=name):
            manifest(**{name: [[{}]]})


def test_a_parameter_stays_one_value() -> None:
    text = 'a" b; $(c) {{ programs_folder }}\nkey: \\1'
    values = {"params": manifest().checked({"text": text}), "programs_folder": "/folder"}
    assert render_command(manifest().command, values) == ["program", text]
    assert yaml.safe_load(render_file("text: {{ params.text }}", values)) == {"text": text}
    with pytest.raises(InvalidInputError, match=r"params\.text: must not start with a hyphen"):
        manifest().checked({"text": "--write=file"})


@pytest.mark.parametrize(
    ("params", "message"),
    [
        ({"rules": f"# first\n{HEADER}(lua:a.lua; sid:1;)"}, "line 2: the keyword lua is not allowed"),
        ({"rules": f"{HEADER}(sid:1;\tLuaJIT :a.lua;)"}, "keyword LuaJIT"),
        ({"rules": f"{HEADER}(sid:1; \\\r\n dataset \\\n:set,a,save a;)"}, "keyword dataset"),
        ({"rules": f"{HEADER}(sid:1; data\\\nset:set,a,save a;)"}, "space before the backslash"),
        ({"rules": f"{HEADER}(sid:1; data\\ \\\n\nset:set,a,save a;)"}, "space before the backslash"),
        ({"rules": f"{HEADER}(sid:1; filestore;)"}, "keyword filestore"),
        ({"rules": f"{HEADER}(sid:1; filemd5:list;)"}, "keyword filemd5"),
        ({"rules": f"{HEADER}(sid:1; tls.store;)"}, "keyword tls.store"),
        ({"rules": f'{HEADER}(content:"a"; replace:"b"; sid:1;)'}, "must not modify packets"),
        ({"rules": f"  {HEADER}(sid:1;)"}, "ignores indented rules"),
        ({"rules": "a\x0bb"}, "control characters"),
        ({"rule_files": ["../other.rules"]}, r"rule_files\[0\]"),
        ({"rule_files": ["/tmp/other.rules"]}, r"rule_files\[0\]"),
        ({"home_net": ['10.0.0.0/8]" x']}, r"home_net\[0\]"),
    ],
)
def test_suricatas_parameters_cannot_reach_the_servers_files(params: dict[str, object], message: str) -> None:
    with pytest.raises(InvalidInputError, match=message):
        shipped_manifests()["suricata_ips"].checked(params)


def test_ordinary_rules_may_mention_those_keywords_and_span_lines() -> None:
    rules = f'{HEADER}\\\n  (msg:"lua dataset: filestore";\\\n  content:"a.lua"; sid:1;)\r\n'
    assert shipped_manifests()["suricata_ips"].checked({"rules": rules})["rules"] == rules


@pytest.mark.parametrize(
    ("line", "flow"),
    [
        ("I 10.0.0.1 -> 10.0.0.2 x", "icmp 10.0.0.1 → 10.0.0.2"),
        ("I fd00::1:2 -> fd00::1:3 x", "icmpv6 fd00::1:2 → fd00::1:3"),
        ("U 10.0.0.1 -> 10.0.0.2 x", "udp 10.0.0.1 → 10.0.0.2"),
        ("U fd00::1 -> fd00::2 x", "udp fd00::1 → fd00::2"),
        ("? 10.0.0.1 -> 10.0.0.2 x", None),
        ("T here -> there x", None),
    ],
)
def test_lines_of_ngrep_without_ports(line: str, flow: str | None) -> None:
    parser = OutputParser(shipped_manifests()["ngrep"].output, {"pattern": "x"})
    found = parser.parse(line)
    assert (found and alert_fields(found[0])["flow"]) == flow
    assert parser.counters == {"found": 1}


def test_counters_named_by_output_are_bounded() -> None:
    parser = OutputParser(manifest(output=[{"json": {}, "add": {"{{ name }}": "{{ count }}"}}]).output, {})
    lines = ["{broken", "text", '{"name": "pid", "count": 1}', '{"name": "bad", "count": "many"}']
    for line in lines + [json.dumps({"name": f"n{number}", "count": 2}) for number in range(1000)] * 2:
        parser.parse(line)
    assert parser.counters == {f"n{number}": 4 for number in range(COUNTERS_MAX)}


def test_a_manifest_with_the_parameters_of_an_older_suricata_type_still_loads():
    current = shipped_manifests()["suricata_ips"].nf_type.parameters["properties"]
    older = {name: schema for name, schema in current.items() if not name.startswith("drop_")}
    text = json.dumps({"extends": "suricata_ips", "type": "mine", "parameters": {"properties": older}})
    assert "rules" in read_manifest(text, "mine.yaml").live
