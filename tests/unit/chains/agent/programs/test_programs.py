"""nDPI, the example, and manifests that an administrator installs, including programs that fail."""

import os
import shutil
import signal
import socket
import sys
import time
from pathlib import Path

import pytest

from apps.chains.agent.hosts.base import STILL_S
from apps.chains.agent.hosts.programs import supervisor
from apps.chains.agent.hosts.programs.installed import device_manifests, is_installed, manifest_errors
from apps.chains.agent.hosts.programs.live import merge_live
from apps.chains.agent.hosts.programs.third_party import foreign_nfs_check
from apps.chains.formats.device_spec import NfSpec
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.descriptors import readable
from tests import CHECKOUT
from tests.device.chains.agent.foreign_bed import Bed, with_tool
from tests.device.in_namespace import ip
from tests.support.waiting import wait_until
from tests.unit.chains.agent.programs.installing import install
from tests.unit.chains.agent.programs.traffic import Connection, datagram

EXAMPLE = CHECKOUT / "examples/programs/port_watch.yaml"
FLOW_EXPORT = EXAMPLE.with_name("flow_export.yaml")
SEND = """
import contextlib, socket, time
for target in ("127.0.0.1", 4740), ("192.0.2.9", 4739), ("127.0.0.1", 4739):
    with contextlib.suppress(OSError):
        socket.socket(type=socket.SOCK_DGRAM).sendto("{}:{}".format(*target).encode(), target)
print("sent", flush=True)
time.sleep(300)
"""
RELAY = """
import socket, sys
ports = [socket.socket(socket.AF_PACKET, socket.SOCK_RAW) for _ in range(2)]
ports[1].bind(("out", 0))
ports[0].bind(("in", 3))
while frame := ports[0].recv(4096):
    if b"crash" in frame:
        sys.exit("cannot parse this")
    ports[1].send(frame[:22] + b"\\1" + frame[23:] if b"rewrite" in frame else frame)
"""
GOOD = datagram(b"good")


@pytest.mark.slow
@with_tool("ndpiReader")
def test_ndpi_counts_applications_and_reports_risks_after_traffic_ends() -> None:
    bed = Bed("ndpi", {"interval_s": 1})
    ports = iter(range(40_000, 50_000))

    def request() -> None:
        web = Connection(next(ports))
        frames = [
            *web.handshake(),
            web.send(b"GET / HTTP/1.1\r\nHost: 192.0.2.1\r\nUser-Agent: curl/8.0\r\n\r\n"),
        ]
        frames.append(web.send(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", True))
        assert bed.passed(frames) == frames

    for count in (1, 2):
        request()
        alert = bed.alerts(count)[-1]
        assert "Numeric" in alert["signature"]
        assert (alert["severity"], alert["dst"], alert["dst_port"]) == ("low", "192.0.2.1", 80)
    bed.until(lambda: bed.nf.figures.get("bytes.HTTP"), "HTTP is counted")
    assert not bed.told("nf_restarted")
    bed.close()


@pytest.mark.skipif(os.geteuid() != 0, reason="tcpdump cannot set its user in a user namespace")
@with_tool("tcpdump")
def test_the_example_reports_connection_attempts(folder: Path) -> None:
    shutil.copyfile(EXAMPLE, folder / EXAMPLE.name)
    foreign_nfs_check([NfSpec("c/watch", "port_watch", {"port": 80}, 1, {})])
    bed = Bed("port_watch", {"port": 80})
    frames = Connection(5000).handshake()
    assert bed.passed(frames) == frames
    bed.wait_for(attempts=1)
    assert [(one["signature"], one["flow"]) for one in bed.alerts(1)] == [
        ("Connection to port 80", "tcp 10.0.0.1:5000 → 192.0.2.1:80")
    ]
    bed.close()


@with_tool("ip")
def test_an_inline_program_that_rewrites_hangs_or_crashes_is_contained(folder: Path) -> None:
    install(
        folder, attachment="inline", files={"relay.py": RELAY}, command=[sys.executable, "-S", "relay.py"]
    )
    bed = Bed("custom", {})
    assert bed.passed([GOOD, datagram(b"rewrite"), GOOD]) == [GOOD, None, GOOD]
    bed.until(
        lambda: bed.told("undeclared_write") == [{"nf": "chain/custom", "field": "ip_ttl"}], "it is named"
    )

    pid = bed.program_pid()
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: "(stopped)" in Path(f"/proc/{pid}/status").read_text(), "it hangs")
    shutil.rmtree(bed.host._workspace.directory)  # as the system's cleaner of temporary files may
    bed.put([GOOD])
    bed.host.check(time.monotonic() + STILL_S + 1)
    assert bed.finish()[-1] == GOOD

    assert bed.passed([datagram(b"crash")]) == [None]
    assert bed.passed([GOOD]) == [GOOD]
    crash = f"{sys.executable} exited with code 1: cannot parse this"
    assert [one["reason"] for one in bed.told("nf_restarted")] == ["it was unresponsive", crash, crash]
    bed.close()


@with_tool("ip")
def test_traffic_passes_a_passive_program_that_cannot_start(folder: Path) -> None:
    supervisor.RETRY_AFTER_S = 0.5
    install(folder, command=["sh", "-c", "echo no licence; exit 3"])
    bed = Bed("custom", {})
    assert bed.passed([GOOD]) == [GOOD]
    bed.wait_for(program_error="sh exited with code 3: no licence")
    assert not bed.host.is_ready
    bed.until(lambda: bed.nf.counters["restarts"] > 1, "it fails again")
    reason = "did not start: sh exited with code 3: no licence. Packets pass uninspected until it runs."
    assert [(one["chain"], one["fault"], one["reason"]) for one in bed.told("nf_failed")] == [
        ("chain", "start", reason)
    ]
    bed.close()


@pytest.mark.parametrize("address", ["192.0.2.9", "2001:db8::9"])
@with_tool("softflowd")
def test_softflowd_reaches_its_collector(folder: Path, address: str) -> None:
    shutil.copyfile(FLOW_EXPORT, folder / FLOW_EXPORT.name)
    ip("link set lo up")
    ip(f"address add {address} dev lo" + " nodad" * (":" in address))
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as collector:
        collector.bind((address, 4739))
        target = f"[{address}]:4739" if ":" in address else f"{address}:4739"
        bed = Bed("flow_export", {"collector": target, "interval_s": 1})
        for _ in range(20):  # it reads its capture only in full blocks
            assert bed.passed([GOOD] * 200) == [GOOD] * 200
        bed.until(lambda: readable([collector], 0), "a record arrives")
        message = collector.recv(2000)
    assert int.from_bytes(message[:2]) == 10, "IPFIX"
    assert socket.inet_aton("10.0.0.1") + socket.inet_aton("192.0.2.1") in message
    assert not bed.told("nf_restarted")
    bed.close()


@with_tool("ip")
def test_a_program_reaches_only_its_collector(folder: Path) -> None:
    ip("link set lo up")
    ip("address add 192.0.2.9 dev lo")
    command = [sys.executable, "-S", "send.py"]
    install(folder, files={"send.py": SEND}, command=command, ready="^sent", collector="127.0.0.1:4739")
    with socket.socket(type=socket.SOCK_DGRAM) as collector, socket.socket(type=socket.SOCK_DGRAM) as other:
        collector.bind(("", 4739))
        other.bind(("", 4740))
        bed = Bed("custom", {})
        bed.until(lambda: readable([collector], 0), "a datagram arrives")
        assert collector.recv(100) == b"127.0.0.1:4739"
        assert not readable([collector, other], 0.1)
    bed.close()


@pytest.mark.parametrize(
    ("text", "limit"),
    [
        *(
            (text, "IP address and a UDP port")
            for text in ("192.0.2.9", "flows.test:1", "192.0.2.9:0", "::1:9")
        ),
        *((text, "loopback") for text in ("127.0.0.1:6379", "[::1]:9")),
        *(
            (text, "unicast")
            for text in ("0.0.0.0:9", "169.254.1.1:9", "255.255.255.255:9", "[::ffff:127.0.0.1]:9")
        ),
    ],
)
def test_a_bad_collector_is_named(folder: Path, text: str, limit: str) -> None:
    shutil.copyfile(FLOW_EXPORT, folder / FLOW_EXPORT.name)
    with pytest.raises(InvalidInputError, match=rf"params\.collector.*{limit}"):
        device_manifests()["flow_export"].checked({"collector": text})


@with_tool("ip")
def test_closing_leaves_no_child_and_no_file(folder: Path) -> None:
    os.environ["AGENT_SECRET"] = "1"
    output = [{"regex": r"^child (?P<pid>\d+)", "set": {"child": "{{ pid }}"}}]
    install(folder, command=["sh", "-c", "sleep 300 & echo child $!; wait"], ready="^child", output=output)
    bed = Bed("custom", {})
    bed.until(lambda: "child" in bed.nf.figures, "it has a child")
    child = Path(f"/proc/{bed.nf.figures['child']}")
    directory = (child / "cwd").resolve()
    assert b"AGENT_SECRET" not in (child / "environ").read_bytes()
    bed.close()
    wait_until(lambda: not (child / "exe").exists(), "the child has ended")
    assert not directory.exists()


def test_a_bad_manifest_is_named_and_does_not_hide_the_others(folder: Path) -> None:
    install(folder, requires={"no-such-program": "its-package"})
    install(folder, "firewall")
    install(folder, "shared").chmod(0o666)
    (folder / "typo.yml").write_text(EXAMPLE.read_text().replace("passive", "pasive"))
    errors = manifest_errors()
    assert errors.keys() == {"firewall.yaml", "shared.yaml", "typo.yml"}
    assert "already exists" in errors["firewall.yaml"]
    assert "world-writable" in errors["shared.yaml"]
    assert all(part in errors["typo.yml"] for part in ("line 7", "attachment", "passive, inline"))
    assert not is_installed(device_manifests()["custom"])
    with pytest.raises(InvalidInputError, match="needs no-such-program on this server: install its-package"):
        foreign_nfs_check([NfSpec("c/nf", "custom", {}, 1, {})])


def test_only_live_parameters_share_a_process_between_epochs() -> None:
    rows = [
        NfSpec(f"c/{type_}", type_, {name: value}, 1, {epoch: 0})
        for type_, name in (("suricata_ips", "rules"), ("ngrep", "pattern"))
        for epoch, value in ((2, "new"), (1, "old"))
    ]
    assert [(nf.params, sorted(nf.indexes)) for nf in merge_live(rows)] == [
        ({"pattern": "old"}, [1]),
        ({"rules": "new"}, [1, 2]),
        ({"pattern": "new"}, [2]),
    ]


@with_tool("suricata")
def test_the_inline_ids_reports_drop_rules_and_passes_everything() -> None:
    bed = Bed(
        "suricata_inline_ids", {"rules": 'drop ip any any -> any any (msg:"found"; content:"MARKER"; sid:1;)'}
    )
    connection, retransmitted = Connection(5000), Connection(5000)
    retransmitted.handshake()
    frames = [
        *connection.handshake(),
        connection.send(b"first"),
        retransmitted.send(b"other"),
        datagram(b"MARKER"),
    ]
    assert bed.passed(frames) == frames
    assert [(one["signature"], one["is_blocked"]) for one in bed.alerts(1)] == [("found", False)]
    bed.close()
