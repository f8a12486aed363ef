"""The real Suricata behind the proxy."""

import os
import signal
from dataclasses import replace
from pathlib import Path

import pytest

from apps.chains.agent.hosts.programs import supervisor
from apps.chains.agent.hosts.programs.launch import validate
from apps.chains.agent.hosts.programs.live import is_running
from apps.chains.agent.hosts.programs.namespace import Space
from apps.chains.agent.hosts.programs.process import ProgramProcess
from apps.chains.agent.hosts.programs.third_party import foreign_nfs_check
from apps.chains.agent.hosts.programs.verdicts import VerdictError, Verdicts
from apps.chains.engine.programs.library import shipped_manifests
from apps.chains.formats.device_spec import NfSpec
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.confinement.private import keep_private
from nfvportal.datapath.plane.frame_ring import PACKET_MAX
from nfvportal.sdk.nf import Needs
from tests.device.chains.agent.foreign_bed import FRAMES, Bed, with_tool
from tests.device.chains.agent.programs.program_chain import rule
from tests.support.confined import assert_confined
from tests.unit.chains.agent.programs.traffic import Connection, datagram


@with_tool("suricata")
def test_the_ips_drops_matches_in_both_directions_and_nothing_else() -> None:
    rules = rule("REQUEST", 7, "flow:established,to_server; priority:1;", "tcp") + rule("REPLY", 8, "", "tcp")
    bed = Bed("suricata_ips", {"rules": rules + rule("/hidden", 9, "http_uri; priority:2;", "http")})
    jumbo = [datagram(bytes(size - 42), port) for port in range(1, 200) for size in (2049, PACKET_MAX)]
    clean = [*FRAMES[:2000], *jumbo]
    assert bed.passed(clean) == clean
    assert_confined(bed.program_pid(), "net_raw")
    first, second, third = Connection(1), Connection(2), Connection(3)
    start = [
        *first.handshake(),
        *second.handshake(),
        *third.handshake(),
        first.send(b"a REQ"),
        second.send(b"hi\n"),
    ]
    assert bed.passed(start) == start
    request = third.send(b"GET /%68idden HTTP/1.1\r\nHost: example.com\r\n\r\n")
    assert bed.passed([first.send(b"UEST"), second.send(b"REPLY", True), request]) == [None] * 3
    assert [(one["rule_id"], one["severity"], one["flow"], one["is_blocked"]) for one in bed.alerts(3)] == [
        ("7", "high", "tcp 10.0.0.1:1 → 192.0.2.1:80", True),
        ("8", "low", "tcp 192.0.2.1:80 → 10.0.0.1:2", True),
        ("9", "medium", "tcp 10.0.0.1:3 → 192.0.2.1:80", True),
    ]
    fourth = Connection(4)
    start = [*fourth.handshake(), fourth.send(b"original")]
    assert bed.passed([*start, start[-1].replace(b"original", b"tampered")]) == [*start, None]
    bed.wait_for(rules_loaded=3, capture_drops=0, inferred_drops=4, unmatched=1)
    assert not bed.told("undeclared_write")
    bed.close()


@with_tool("suricata")
def test_after_a_crash_it_inspects_connections_that_are_already_open() -> None:
    bed = Bed("suricata_ips", {"rules": rule("MARKER", 1, "flow:established;", "tcp")})
    connection = Connection(1)
    bed.passed(connection.handshake())
    os.kill(bed.program_pid(), signal.SIGKILL)
    clean = [connection.send(b"hello"), connection.send(b"hi", True), connection.send(b"MAR")]
    assert bed.passed([*clean, connection.send(b"KER")]) == [*clean, None]
    assert [one["reason"] for one in bed.told("nf_restarted")] == ["suricata was killed by signal 9"]
    bed.close()


@with_tool("suricata")
def test_the_ids_alerts_once_and_never_drops(folder: Path) -> None:
    (folder / "suricata/classification.config").write_text("config classification: grave,Grave,1\n")
    rules = rule("MARKER", 1, "classtype:grave;", "tcp").replace("drop", "alert") + rule("LAST", 2)
    bed = Bed("suricata_ids", {"rules": rules})
    connection = Connection(1)
    frames = [
        *connection.handshake(),
        *map(connection.send, (b"MAR", b"KER", b" more")),
        connection.send(b"", True),
    ]
    frames.append(datagram(bytes(9000) + b"LAST", src="fd00::1", dst="fd00::2"))
    assert bed.passed(frames) == frames
    assert [(one["signature"], one["severity"], one["src"], one["is_blocked"]) for one in bed.alerts(2)] == [
        ("found MARKER", "high", "10.0.0.1", False),
        ("found LAST", "low", "fd00::1", False),
    ]
    bed.close()


@with_tool("suricata")
@pytest.mark.long
def test_an_ids_that_hangs_is_restarted() -> None:
    supervisor.UNSEEN_MAX = 40
    bed = Bed("suricata_ids", {"rules": rule("MARKER", 1)})
    bed.wait_for(rules_loaded=1)
    assert "frames" not in bed.nf.figures
    os.kill(bed.program_pid(), signal.SIGSTOP)
    bed.until(lambda: bed.told("nf_restarted") and bed.host.is_ready, "it runs again")
    assert "no longer reads packets" in bed.told("nf_failed")[0]["reason"]
    bed.passed([datagram(b"MARKER")])
    assert bed.alerts(1)
    bed.close()


@pytest.mark.parametrize("slug", ["suricata_ids", "suricata_inline_ids"])
@with_tool("suricata")
@pytest.mark.long(unless=["suricata_inline_ids"])
def test_an_ids_goes_on_after_a_drop_rule_and_counts_what_it_cannot_inspect(slug: str) -> None:
    bed = Bed(slug, {"rules": rule("FIRST", 1, proto="tcp") + rule("SECOND", 2, proto="tcp")})
    attack = Connection(1)
    frames = attack.handshake()
    for word in (b"FIRST", b"SECOND"):
        # Without stream.inline, Suricata inspects a stream in acknowledged chunks.
        frames += [attack.send(word.ljust(4000)), attack.send(b"", True), attack.send(b"")]
    for port, size_bytes in ((2, 90_000), (3, 150_000)):
        web = Connection(port)
        frames += [*web.handshake(), web.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")]
        frames.append(web.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size_bytes, True))
        for _ in range(size_bytes // 1000):
            frames += [web.send(b"x" * 1000, True), web.send(b"")]
    garbled = Connection(4)
    frames += [*garbled.handshake(), garbled.send(b"SSH-2.0-a\r\n"), garbled.send(b"SSH-2.0-b\r\n", True)]
    frames += [garbled.send(bytes(40)), garbled.send(b"", True), datagram(b"truncated")[:-4]]
    assert bed.passed(frames) == frames
    assert [(one["rule_id"], one["is_blocked"]) for one in bed.alerts(2)] == [("1", False), ("2", False)]
    bed.wait_for(rules_loaded=2, long_http_bodies=1, unparsed_flows=1, unparsed_packets=1)
    assert len(bed.told("nf_alert")) == 2
    bed.close()


@with_tool("suricata")
def test_rules_and_rule_files_reload_without_restart_or_loss(folder: Path) -> None:
    path = folder / "suricata/site.rules"
    path.write_text(rule("FILE", 2).replace("ip any", "ip $HOME_NET"))
    bed = Bed("suricata_ips", {"rules": rule("OLD")})
    pid, ports = bed.program_pid(), iter(range(1, 100))

    def dropped() -> list[str]:
        frames = {
            word: datagram(word.encode(), next(ports), "198.51.100.1") for word in ("OLD", "NEW", "FILE")
        }
        return [word for word, frame in frames.items() if bed.passed([frame]) == [None]]

    def has_reloaded() -> bool:
        assert bed.passed(FRAMES[:100]) == FRAMES[:100]
        return is_running(bed.nf.spec, bed.nf.figures)

    assert dropped() == ["OLD"]
    bed.change(rules=rule("NEW"), rule_files=["site.rules"], home_net=["198.51.100.0/24"])
    bed.until(has_reloaded, "the new rules apply")
    assert dropped() == ["NEW", "FILE"]
    path.write_text("<html>Bad gateway</html>")
    bed.wait_for(program_error="site.rules is not a rule file: line 1 is no rule")
    assert dropped() == ["NEW", "FILE"]
    path.write_text(rule("OLD", 2))
    bed.wait_for(reloads=2, program_error=None)
    assert dropped() == ["OLD", "NEW"]
    assert bed.program_pid() == pid
    bed.close()


@with_tool("suricata")
def test_bad_rules_are_rejected_with_suricatas_message() -> None:
    foreign_nfs_check([NfSpec("c/ips", "suricata_ips", {}, 1, {})])
    params, message = {"rules": rule("a") + rule("b", 2, "contnt:1;")}, "'contnt'; portal.rules at line 2"
    with pytest.raises(InvalidInputError, match=rf"nfs\[0\].params.rules: .*{message}.*, in c/ips"):
        foreign_nfs_check([NfSpec("c/ips", "suricata_ips", params, 1, {})])


@with_tool("suricata")
def test_a_rule_reads_no_file_with_or_without_the_keyword_filter(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("the-agents-token\n")
    (tmp_path / "token").chmod(0o644)
    # Suricata 7 reads 8,191 bytes at a time, and joins the keyword.
    start = "alert http any any -> any any (sid:1; http.host; data\\".ljust(8191)
    params = {"rules": f"{start}set:isset,x,type string,load {'../' * 12}{tmp_path}/token;)\n"}
    with pytest.raises(InvalidInputError, match="backslash"):
        foreign_nfs_check([NfSpec("c/ips", "suricata_ips", params, 1, {})])
    params = {"rules": params["rules"].replace(start, start.rstrip("\\ "))}
    manifest = replace(shipped_manifests()["suricata_ips"], forbidden=())
    keep_private([tmp_path / "token"])
    for needs, is_read in ((None, True), (manifest.needs, False), (Needs(reads=[str(tmp_path)]), False)):
        with pytest.raises(InvalidInputError) as caught:
            validate(replace(manifest, needs=needs), manifest.checked(params))
        assert ("bad base64" in str(caught.value)) == is_read, caught.value


@with_tool("suricata")
def test_verdicts_distinguish_drops_from_failures(tmp_path: Path) -> None:
    manifest, space = shipped_manifests()["suricata_ips"], Space(is_inline=True)
    rules = rule("BAD", 1, "flowbits:set,bad;") + rule("good", 3, "flowbits:isset,bad;")
    rules += 'drop ip !10.0.0.1 any -> any any (msg:"others"; sid:2;)'
    program = ProgramProcess(manifest, manifest.checked({"rules": rules}), tmp_path, lambda *_: None)
    program.wait_until(space.markers_probe, "start")
    judge = Verdicts(space, timeout_s=120)
    frames = [datagram(b"good" if port % 3 else b"BAD", 1000 + port) for port in range(256)]
    assert judge.verdicts(frames) == [b"good" in frame for frame in frames]
    # The flow bit makes equal frames get different verdicts.
    good = datagram(b"good")
    assert judge.verdicts([good, good, datagram(b"BAD"), good]) == [True, True, False, False]
    jumbo = [datagram(bytes(9000) + word, 2000) for word in (b"fine", b"BAD")]
    assert judge.verdicts(jumbo) == [True, False]
    with pytest.raises(VerdictError, match="size"):
        judge.verdicts([bytes(PACKET_MAX + 1)])
    program._process.send_signal(signal.SIGSTOP)
    os.waitpid(program._process.pid, os.WUNTRACED)
    judge._timeout_s = 0.01
    with pytest.raises(VerdictError, match="timeout"):
        judge.verdicts(frames)
    judge._timeout_s = 120
    program._process.send_signal(signal.SIGCONT)
    assert judge.verdicts(frames[:3]) == [False, True, True]
    run_command(["ip", "link", "set", "exit", "mtu", "500"])
    with pytest.raises(VerdictError, match="overflow"):
        judge.verdicts([datagram(bytes(1000), 5)])
