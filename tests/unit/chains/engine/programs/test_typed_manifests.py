"""Manifests as users type them."""

from pathlib import Path
from signal import SIGHUP

import pytest

from apps.chains.engine.nfs.ids import read_signatures
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.programs.library import read_installed_manifest, read_manifest, shipped_manifests
from apps.chains.engine.programs.output import OutputParser
from nfvportal.common.errors import InvalidInputError

CASES = Path(__file__).parent / "cases"
TEXT = (CASES / "manifest-severity-high.yaml").read_text()
LINE = "IP 10.0.0.1.4000 > 10.0.0.2.23: tcp 0"


@pytest.mark.parametrize(
    ("typed", "severity", "is_blocked"),
    [("High", "high", False), ("CRITICAL", "high", False), ("low\n      is_blocked: Yes", "low", True)],
)
def test_alert_fields(typed: str, severity: str, is_blocked: bool) -> None:
    manifest = read_manifest(TEXT.replace("High", typed), "m.yaml")
    found = OutputParser(manifest.output, {"port": 23}).parse(LINE)
    assert found is not None
    assert (found[0].severity, found[1]) == (severity, is_blocked)


def test_case_default_no_is_false() -> None:
    manifest = read_manifest((CASES / "manifest-boolean-default-no.yaml").read_bytes(), "m.yaml")
    assert manifest.checked({})["verbose"] is False


def test_case_counter_that_is_no_number() -> None:
    with pytest.raises(InvalidInputError, match=r"line 30: output\[0\].add.attempts: must be a whole number"):
        read_manifest((CASES / "manifest-counter-not-number.yaml").read_bytes(), "m.yaml")


def test_units_and_capitals() -> None:
    more = (
        "timeout_s: 2 min\nservice_us: 1 ms\nneeds: {memory_mb: 2 GB, network: yes}\nreload: {signal: hup}\n"
    )
    answer = "properties:\n    answer: {type: String, enum: [yes, no], default: no}"
    manifest = read_manifest(
        TEXT.replace("passive", "Passive").replace("properties:", answer) + more, "m.yaml"
    )
    assert manifest.needs is not None
    assert manifest.reload is not None
    assert (manifest.timeout_s, manifest.nf_type.service.mean_us, manifest.reload.signal) == (
        120,
        1000,
        SIGHUP,
    )
    assert (manifest.needs.memory_mb, manifest.needs.network) == (2048, True)
    assert manifest.checked({})["answer"] == "no"


@pytest.mark.parametrize(
    ("right", "wrong", "field"),
    [
        ("High", "urgent", "alert.severity"),
        ("High", "low\n      is_blocked: maybe", "alert.is_blocked"),
        ("proto: tcp", "proto: tpc", "alert.proto"),
        ('"{{ src }}"', "src", "alert.src"),
        ('"{{ dst_port }}"', "telnet", "alert.dst_port"),
        ("attempts: 1", "attempts: -1", "add.attempts"),
        ("attempts: 1", 'attempts: "{{ src_port }} packets"', "add.attempts"),
        ("add: {attempts: 1}", "translate: {severity: {High: severe}}", "translate.severity.High"),
    ],
)
def test_a_constant_without_effect_is_rejected_unless_installed(right: str, wrong: str, field: str) -> None:
    text = TEXT.replace(right, wrong)
    with pytest.raises(InvalidInputError, match=f"{field}: must be"):
        read_manifest(text, "m.yaml")
    manifest, fault = read_installed_manifest(text, "m.yaml")
    assert manifest.nf_type.slug == "port_watch"
    assert field in str(fault)


@pytest.mark.parametrize("slug", shipped_manifests())
def test_a_shipped_manifest_can_be_extended(slug: str) -> None:
    assert read_manifest(f"extends: {slug}\ntype: mine", "m.yaml").nf_type.slug == "mine"


def test_a_critical_signature_is_high() -> None:
    params = {"signatures": [{"name": "a", "pattern": "a", "severity": "Critical"}]}
    assert read_signatures(Settings(params, "params", params))[0].severity == "high"
