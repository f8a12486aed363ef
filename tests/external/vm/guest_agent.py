"""Runs commands in a machine through QEMU's guest agent. It uses a serial port, so it works without the network.

``python -m tests.external.vm.guest_agent FOLDER COMMAND`` runs one in the machine of a test that is still running.
"""

import base64
import json
import socket
import struct
import subprocess
import sys
import time
import uuid
from pathlib import Path
from typing import Any, Final

SOCKET_NAME: Final = "commands.socket"
ANSWER_WITHIN_S: Final = 300


class GuestAgent:
    def __init__(self, folder: Path) -> None:
        self._path = folder / SOCKET_NAME

    def answers(self) -> bool:
        try:
            self._ask("guest-ping", timeout_s=2)
        except OSError:
            return False
        return True

    def execute(self, command: str, stdin: bytes, timeout_s: float) -> subprocess.CompletedProcess[bytes]:
        """Run a line of ``bash -e`` as root, and wait until it and its children have closed their output."""
        options = {"capture-output": True, "input-data": base64.b64encode(stdin).decode()}
        if not stdin:
            del options["input-data"]
        environment = ["HOME=/root", "LANG=C.UTF-8", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"]
        pid = self._ask("guest-exec", path="/bin/bash", arg=["-ec", command], env=environment, **options)[
            "pid"
        ]
        started_s = time.monotonic()
        while not (end := self._ask("guest-exec-status", pid=pid))["exited"]:
            waited_s = time.monotonic() - started_s
            if waited_s > timeout_s:
                raise subprocess.TimeoutExpired(command, timeout_s)
            time.sleep(min(0.05 + waited_s / 10, 2))
        stdout, stderr = (base64.b64decode(end.get(name, "")) for name in ("out-data", "err-data"))
        return subprocess.CompletedProcess(
            command, end.get("exitcode", -end.get("signal", 0)), stdout, stderr
        )

    def _ask(self, request: str, timeout_s: int = ANSWER_WITHIN_S, **arguments: object) -> Any:
        """Send one request. The agent serves one client at a time, so each request has its own connection."""
        mark = uuid.uuid4().hex  # answers to requests that timed out may still arrive
        with socket.socket(socket.AF_UNIX) as link:
            # Unlike settimeout, this lets connect wait while other clients fill the backlog.
            link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", timeout_s, 0))
            link.connect(str(self._path))
            link.settimeout(timeout_s)
            link.sendall(
                json.dumps({"execute": request, "arguments": arguments, "id": mark}).encode() + b"\n"
            )
            with link.makefile(errors="replace") as lines:
                answer = next((json.loads(line) for line in lines if mark in line), None)
        if answer is None:
            raise ConnectionError("the machine is off")
        assert "return" in answer, answer
        return answer["return"]


if __name__ == "__main__":
    done = GuestAgent(Path(sys.argv[1])).execute(" ".join(sys.argv[2:]), b"", timeout_s=3600)
    sys.stdout.buffer.write(done.stdout)
    sys.stderr.buffer.write(done.stderr)
    sys.exit(done.returncode)
