"""The sensor as part of a real agent process: killed, it samples again from its own disk."""

import json
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from apps.mptcp.engine.packets.record_batch import columns_to_records
from nfvportal.common.layout import IMPORT_ROOT
from tests.device.in_namespace import in_namespace
from tests.device.mptcp.agent.wire import DATA, make_wire, send
from tests.support import mptcp_packets as packets
from tests.support.journal import journal_of
from tests.support.waiting import PATIENCE_S, wait_until

SPEC = {"interface": "right", "sampling_ratio": 1, "observer": 9}


def start_agent(directory: Path) -> "subprocess.Popen[bytes]":
    """Start an agent without portal."""
    argv = [sys.executable, "-m", "nfvportal.agent", "--device", "t", "--portal", "none", "--journal"]
    argv += ["--state-dir", str(directory), "--roles", "mptcp.sensor"]
    return subprocess.Popen(argv, cwd=IMPORT_ROOT, stderr=subprocess.DEVNULL)


def sequence_numbers(directory: Path) -> set[int]:
    """Return what the agent's journal holds of sampled packets."""
    batches = [line.get("samples", {}) for line in journal_of(directory)]
    return {seq for batch in batches if batch for seq in columns_to_records(batch).seq.tolist()}


def until_seen(directory: Path, seq: int) -> None:
    """Send a packet again and again until the agent has told of it."""

    def told() -> bool:
        send([packets.frame(DATA.but(seq=seq))])
        return seq in sequence_numbers(directory)

    wait_until(told, f"packet {seq} is in the journal", every_s=0.1)


@in_namespace
def test_a_killed_agent_samples_again_without_being_told() -> None:
    make_wire()
    with tempfile.TemporaryDirectory(prefix="nfvsensor-") as name:
        directory = Path(name)
        (directory / "desired.json").write_text(json.dumps({"mptcp.sensor": {"revision": 1, "spec": SPEC}}))
        first = start_agent(directory)
        until_seen(directory, 1)
        first.send_signal(signal.SIGKILL)
        first.wait(timeout=PATIENCE_S)
        second = start_agent(directory)
        until_seen(directory, 2)
        second.terminate()
        assert second.wait(timeout=PATIENCE_S) == 0
