"""The real Suricata with rule files and rule sets as they come from the field."""

import gzip
import hashlib
import json
import os
import signal

import pytest

from apps.chains.agent.hosts.programs.event_log import EventLog
from apps.chains.agent.hosts.programs.live import is_running
from apps.chains.engine.programs.library import shipped_manifests
from tests.device.chains.agent.foreign_bed import Bed, with_tool
from tests.device.chains.agent.programs.program_chain import rule
from tests.unit.chains.agent.programs.traffic import Connection, datagram

PORTS = iter(range(1000, 2000))


def dropped(bed, *words):
    return [word for word in words if bed.passed([datagram(word.encode(), next(PORTS))]) == [None]]


def change(bed, **params):
    bed.change(**params)
    bed.until(lambda: is_running(bed.nf.spec, bed.nf.figures), "the change applies")


def downloaded(home, text):
    content = gzip.compress(text.encode())
    (home / "rule-sets").mkdir(exist_ok=True)
    (home / "rule-sets" / hashlib.sha256(content).hexdigest()).write_bytes(content)
    return f"public@{hashlib.sha256(content).hexdigest()}"


@with_tool("suricata")
def test_invalid_rules_are_skipped_and_a_restart_uses_the_last_good_files(folder, tmp_path):
    path = folder / "suricata/site.rules"
    path.write_text("# ours\n" + rule("BROKEN", 1, "contnt:1;") + rule("FILE", 2, "\\\n   "))
    params = {"rule_files": ["site.rules"]}
    bed = Bed("suricata_ips", params, home=str(tmp_path))
    bed.wait_for(
        rules_loaded=1, rules_failed=1, rules_error="unknown rule keyword 'contnt'; site.rules at line 2"
    )
    assert dropped(bed, "BROKEN", "FILE") == ["FILE"]
    bed.close()

    path.unlink()
    bed = Bed("suricata_ips", params, home=str(tmp_path))
    bed.wait_for(program_error=f"cannot read the rule file {path}: No such file or directory")
    assert dropped(bed, "FILE", "NEW") == ["FILE"]
    path.write_text(rule("NEW"))
    bed.wait_for(program_error=None, reloads=1, rules_error="")
    assert dropped(bed, "FILE", "NEW") == ["NEW"]
    assert len(list(tmp_path.glob("programs/*/rules-*"))) == 1
    bed.close()


@with_tool("suricata")
def test_rules_that_kill_suricata_are_not_loaded_again(tmp_path):
    bed = Bed("suricata_ips", {"rules": rule("OLD")}, home=str(tmp_path))
    pid = bed.program_pid()
    os.kill(pid, signal.SIGSTOP)
    bed.change(rules=rule("NEW"))
    (rules,) = tmp_path.glob("programs/*/portal.rules")
    bed.until(lambda: "NEW" in rules.read_text(), "the reload begins")
    os.kill(pid, signal.SIGKILL)
    bed.until(lambda: bed.told("nf_restarted") and bed.host.is_ready, "it runs again")
    assert bed.nf.figures["program_error"] == "suricata was killed by signal 9"
    assert dropped(bed, "OLD", "NEW") == ["OLD"]
    bed.close()


@with_tool("suricata")
def test_only_the_servers_own_files_load_data_sets(folder, tmp_path):
    (folder / "suricata/hosts.lst").write_text("YmFkLmV4YW1wbGU=\n")
    listed = (
        "drop http any any -> any any (http.host; dataset:isset,{0},type string,load hosts.lst; sid:{1};)\n"
    )
    (folder / "suricata/site.rules").write_text(listed.format("ours", 1))
    reference = downloaded(tmp_path, listed.format("theirs", 2) + rule("PUBLIC", 3) + rule("x" * 9000, 4))
    bed = Bed("suricata_ips", {"rule_files": ["site.rules"], "rule_sets": [reference]}, home=str(tmp_path))
    bed.wait_for(rules_loaded=2, rules_failed=0, rules_rejected=2)
    assert "dataset is not allowed" in bed.nf.figures["rules_error"]
    web = Connection(1)
    assert (
        bed.passed([*web.handshake(), web.send(b"GET / HTTP/1.1\r\nHost: bad.example\r\n\r\n")])[-1] is None
    )
    assert dropped(bed, "PUBLIC") == ["PUBLIC"]
    bed.close()


@with_tool("suricata")
def test_signatures_are_disabled_or_switched(folder):
    rules = rule("ONE", 1) + rule("TWO", 2).replace("drop", "alert") + rule("THREE", 3)
    rules += rule("FIRST", 4, "flowbits:set,seen;") + rule("SECOND", 5, "flowbits:isset,seen;")
    (folder / "suricata/site.rules").write_text(rules)
    actions = {"1": "disabled", "2": "drop", "3": "alert", "4": "disabled"}
    bed = Bed("suricata_ips", {"rule_files": ["site.rules"], "signature_actions": actions})
    assert dropped(bed, "ONE", "TWO", "THREE") == ["TWO"]
    assert bed.passed([datagram(b"FIRST"), datagram(b"SECOND")]) == [datagram(b"FIRST"), None]
    assert [(one["rule_id"], one["is_blocked"]) for one in bed.alerts(3)] == [
        ("2", True),
        ("3", False),
        ("5", True),
    ]
    bed.close()


@with_tool("suricata")
def test_alert_rules_drop_by_set_file_or_severity(folder, tmp_path):
    (folder / "suricata/classification.config").write_text("config classification: bad,Bad, very,1\n")
    options = {
        "CLASS": "classtype:bad;",
        "MINOR": "metadata:signature_severity Minor;",
        "LOW": "",
        "QUIET": "noalert;",
        "NTH": "priority:1; threshold: type threshold, track by_src, count 1, seconds 60;",
    }
    rules = [
        rule(word, sid, more).replace("drop", "alert") for sid, (word, more) in enumerate(options.items(), 1)
    ]
    text = f"# file: a.rules\n{''.join(rules[:2])}# file: b.rules\n{''.join(rules[2:])}"
    bed = Bed("suricata_ips", {"rule_sets": [downloaded(tmp_path, text)]}, home=str(tmp_path))
    assert dropped(bed, *options) == ["CLASS"]
    for params, words in (
        ({}, []),
        ({"drop_severity": "medium", "signature_actions": {"1": "alert"}}, ["MINOR"]),
        ({"drop_rules": ["b.*"]}, ["LOW"]),
        ({"drop_rules": ["public"]}, ["CLASS", "MINOR", "LOW"]),
    ):
        change(bed, **{"drop_severity": "none", "signature_actions": {}, **params})
        assert (dropped(bed, *options), bed.nf.figures["rules_dropping"]) == (words, len(words))
    bed.close()


@with_tool("suricata")
@pytest.mark.parametrize("is_on", [True, False])
def test_a_new_drop_rule_reaches_open_flows(is_on):
    bed = Bed("suricata_ips", {"applies_to_open_flows": is_on})
    web, frames = Connection(1), [datagram(b"a"), datagram(b"a", src="fd00::1", dst="fd00::2")]
    assert None not in bed.passed([*web.handshake(), web.send(b"hi"), *frames])
    change(bed, rules='drop ip any any -> any any (msg:"all"; sid:1;)')
    passed = bed.passed([web.send(b"more"), *frames])
    assert [one is None for one in passed] == [is_on] * 3
    bed.close()


@with_tool("suricata")
def test_severities_and_the_eve_log(folder, tmp_path):
    (folder / "suricata/classification.config").write_text("config classification: policy,Policy,1\n")
    options = {
        "classtype:policy;": "high",
        "classtype:policy; metadata:tag a, signature_severity Informational;": "low",
        "metadata:signature_severity Critical;": "high",
        "classtype:policy; metadata:signature_severity Minor;": "medium",
        "priority:1; metadata:signature_severity Minor;": "high",
        "priority:3; classtype:policy; metadata:signature_severity Major;": "low",
    }
    words = [f"WORD{sid}" for sid in range(1, len(options) + 1)]
    rules = "".join(rule(f"WORD{sid}", sid, one) for sid, one in enumerate(options, 1))
    bed = Bed(
        "suricata_ips", {"rules": rules + "alert udp any any -> any $SIP_PORTS (sid:9;)"}, home=str(tmp_path)
    )
    assert dropped(bed, *words) == words
    assert [one["severity"] for one in bed.alerts(len(words))] == list(options.values())
    bed.wait_for(rules_loaded=len(words) + 1)
    bed.close()
    (log,) = tmp_path.glob("programs/chain.suricata.ips-*/eve.json")
    assert [json.loads(line)["alert"]["signature_id"] for line in log.open()] == [1, 2, 3, 4, 5, 6]


@with_tool("suricata")
def test_a_download_is_inspected_as_far_as_by_a_stock_suricata():
    options = 'file.data; content:"FIRST"; content:"LAST"; distance:30000;'
    bed = Bed("suricata_ids", {"rules": f'alert http any any -> any any (msg:"far"; {options} sid:1;)'})
    web, body = Connection(1), b"FIRST" + b"." * 35_000 + b"LAST"
    frames = [*web.handshake(), web.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")]
    frames.append(web.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body), True))
    for at in range(0, len(body), 1400):
        frames += [web.send(body[at : at + 1400], True), web.send(b"")]
    bed.passed(frames)
    assert bed.alerts(1)[0]["signature"] == "far"
    bed.close()


def test_the_log_is_bounded(tmp_path):
    log = EventLog(tmp_path, shipped_manifests()["suricata_ids"].log._replace(size_bytes=100))
    for number in range(1000):
        log.write([b"%09d" % number, b'{"event_type":"stats"}'])
    log.write([b"last"])
    assert (tmp_path / "eve.json.1").read_text().split() == [f"{number:09}" for number in range(990, 1000)]
    assert (tmp_path / "eve.json").read_text() == "last\n"
