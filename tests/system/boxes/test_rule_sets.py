"""A large rule set from the portal on an enrolled machine. With ``-s``, it prints the figures of the manual."""

import contextlib
import json
import os
import re
import socket
import threading
import time
from pathlib import Path

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile
from django.test.client import BOUNDARY, MULTIPART_CONTENT, encode_multipart

from tests.bed.boxes import cable_box, enrol_box
from tests.bed.faults import unplugged
from tests.bed.network import Host
from tests.support.examples import repetitions
from tests.support.split_marker import needs_suricata
from tests.support.waiting import wait_until

pytestmark = pytest.mark.long

NAME, WEB = "shop31", ("10.1.0.20", 7000)
COUNT, INVALID = repetitions(3000, long=45_000), 100
KINDS = (("http", "http.uri"), ("tls", "tls.sni"), ("dns", "dns.query"), ("tcp", "flow:established"))


def rule_set(marker):
    rules = [
        f'alert {kind} any any -> any any (msg:"rule {sid}"; {field}; {"contnt" if sid <= INVALID else "content"}:'
        f'"h{sid * 7919}x.example"; reference:url,example.com/{"x" * 200}; sid:{sid};)'
        for sid in range(1, COUNT)
        for kind, field in [KINDS[sid % len(KINDS)]]
    ]
    return "\n".join(
        [*rules, f'drop udp any any -> any any (msg:"marker"; content:"{marker}"; sid:{COUNT};)']
    )


def upload(operator, marker):
    path, file = "/api/v1/chains/rule-set-versions/", SimpleUploadedFile("a.rules", rule_set(marker).encode())
    body = encode_multipart(BOUNDARY, {"rule_set": "public", "file": file})
    status, headers, response = operator.browser.request("POST", path, body, MULTIPART_CONTENT)
    assert status == 202, response
    return operator.finish(Path(headers["location"]).name)


def socket_on(host, kind=socket.SOCK_STREAM):
    made = Host(f"{NAME}-{host}").socket(kind)
    made.settimeout(60)
    return made


def passing(*words):
    """Return the words that reach the server before a harmless one; ``None`` if that does not."""
    with socket_on("web", socket.SOCK_DGRAM) as server, contextlib.suppress(TimeoutError):
        server.bind(WEB)
        server.settimeout(0.5)
        end = str(time.monotonic_ns())
        for word in (*words, end):
            with socket_on("client", socket.SOCK_DGRAM) as client:
                client.sendto(word.encode(), WEB)
        return {*iter(lambda: server.recv(100).decode(), end)} & {*words}
    return None


@contextlib.contextmanager
def transfer():
    """Send 1 MB/s over one connection meanwhile; all of it must arrive."""
    with socket_on("web") as listener, socket_on("client") as client:
        listener.bind(WEB)
        listener.listen()
        client.connect(WEB)
        stop, waits_s, block = threading.Event(), [], os.urandom(20_000)

        def send(server):
            with server, server.makefile("rb") as received:
                server.settimeout(60)
                while not stop.wait(0.02):
                    started_s = time.monotonic()
                    client.sendall(block)
                    if received.read(len(block)) != block:
                        return
                    waits_s.append(time.monotonic() - started_s)

        (thread := threading.Thread(target=send, args=listener.accept()[:1])).start()
        try:
            yield
            done = len(waits_s)
            wait_until(lambda: len(waits_s) > done + 1, "the transfer goes on")
        finally:
            stop.set()
            thread.join()
    print(f"longest wait of the transfer: {max(waits_s):.2f} s")


@contextlib.contextmanager
def measured(step, bed):
    started_s = time.monotonic()
    yield
    (directory,) = bed.agent_folder(NAME).glob("state/chains.server/programs/*")
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (process / "cwd").resolve() == directory.resolve():
                sizes = re.findall(r"Vm(?:HWM|RSS):\s+(\d+)", (process / "status").read_text())
                peak_mb, now_mb = (int(size) // 1024 for size in sizes)
                print(f"{step}: {time.monotonic() - started_s:.1f} s, {now_mb} MB, at most {peak_mb} MB")


@needs_suricata
def test_a_rule_set_with_invalid_rules_is_deployed_updated_and_survives_a_restart(bed, operator):
    cable_box(NAME)
    enrol_box(bed, NAME)
    device = operator.wait_attached(NAME)
    operator.post("chains/rule-sets/", {"name": "public", "pause_s": 0})
    upload(operator, "OLD")
    nf = {"name": "ips", "type": "suricata_ips", "params": {"rule_sets": ["public"]}}
    operator.post("chains/chains/", {"name": "public", "attachment": NAME, "rate_pps": 500, "nfs": [nf]})
    plan = operator.run_job("chains/chains/public/plan")["plan"]
    with measured("first deployment", bed):
        operator.run_job(f"chains/plans/{plan}/apply")
    assert wait_until(lambda: passing("OLD", "NEW"), "traffic passes") == {"NEW"}
    operator.wait_rows("alarms/", f"skipped {INVALID} of {COUNT:,} rules. The first: unknown rule keyword")

    with transfer(), measured("update", bed):
        assert upload(operator, "NEW")["updated"] == 1
    assert wait_until(lambda: passing("OLD", "NEW"), "traffic passes") == {"OLD"}

    # The agent is stopped with a desired state that it cannot apply, and starts without the portal.
    with unplugged(NAME, "mgmt"), measured("agent restart", bed):
        desired = bed.agent_folder(NAME) / "state/desired.json"
        desired.write_text(re.sub("@[0-9a-f]{64}", "@" + "0" * 64, desired.read_text()))
        bed.restart_with_nfs(NAME)
        assert wait_until(lambda: passing("OLD", "NEW"), "traffic passes again", within_s=300) == {"OLD"}
    (log,) = bed.agent_folder(NAME).glob("state/chains.server/programs/public.ips-*/eve.json")
    assert json.loads(log.read_text().splitlines()[0])["alert"]["signature"] == "marker"

    operator.wait_attached(NAME)
    operator.run_job("chains/chains/public/remove")
    operator.detach(device)
    wait_until(lambda: not log.exists(), "the server deletes its files")
