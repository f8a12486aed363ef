"""Runs the agent of the recorded ``kiosk-gw`` without a portal, in a network namespace of its own. It needs root."""

import json
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

NAME = "kiosk-gw"
PORTS = """
link set lo up
link add lan0 up type veth peer name far0
link add lan1 up type veth peer name far1
link add wan0 up type veth peer name far2
link set far0 up
link set far1 up
link set far2 up
address add 192.168.3.2/24 dev wan0
route add default via 192.168.3.1
"""


@contextmanager
def offline_gateway(folder: Path):
    """Yield the ID of a process in the namespace, once the agent has applied every role that it has saved."""
    script = 'mount -t tmpfs none /run && echo "$0" | ip -batch - && exec "$@"'
    agent = [sys.executable, "-m", "nfvportal.agent", "--device", NAME, "--portal", "none"]
    namespace = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
    command = [*namespace, "sh", "-c", script, PORTS.strip(), *agent, "--state-dir", folder]
    waiting = set(json.loads((folder / "desired.json").read_text()))
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            for line in process.stderr:
                print(line, end="")
                assert not re.search(r"role \S+ (rejected|failed to apply)", line), line
                waiting -= set(re.findall(r"role (\S+) applied revision", line))
                if not waiting:
                    break
            assert not waiting, "the agent has ended"
            yield process.pid
        finally:
            process.send_signal(signal.SIGKILL)
