"""NFs and traffic for both directions through the lab's rack."""

import json
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.bed.rack import Rack
from tests.support.waiting import wait_until

GENERATOR, SINK, PUBLIC = "10.9.0.10", "10.9.0.20", "203.0.113.5"
NAT = ("nat", "nat", {"inside": f"{GENERATOR}/32", "public": PUBLIC})
FIREWALL = ("firewall", "firewall", {"rules": [{"action": "allow", "src": PUBLIC}]})
TRANSFER = [sys.executable, "-m", "tests.support.transfer"]
BYTES = 2_000_000
# As ``ping`` does without privileges: the kernel chooses the identifier, and gives a socket its own answers alone.
PING = """
import socket, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_ICMP) as asking:
    asking.settimeout(float(sys.argv[3]) if sys.argv[3:] else 120)
    text = bytes(int(sys.argv[2]))
    asking.sendto(bytes((8, 0, 0, 0, 0, 0, 0, 1)) + text, (sys.argv[1], 0))
    answer = asking.recv(65535)
    assert (answer[0], answer[8:]) == (0, text)
"""


def transfer(
    lab: Rack, client: str, server: str, host: str, size: int = BYTES, place: Sequence[str] = ()
) -> list[dict[str, Any]]:
    """Exchange so many bytes over one connection; return what both ends saw, the client first.

    Args:
        place: command that runs the server where it shall be, if that is not the node itself.
    """
    ready, answers = Path(lab.directory, "ready"), {}
    ready.unlink(missing_ok=True)

    def run(node: str, *command: str) -> None:
        answers[node] = lab.lab.exec(node, command, 240)

    serve = (*place, *TRANSFER, "serve", "8080", str(ready))
    serving = threading.Thread(target=run, args=(server, *serve), daemon=True)
    serving.start()
    wait_until(ready.exists, "the server listens")
    run(client, *TRANSFER, "fetch", host, "8080", str(size))
    serving.join()
    assert [answers[node]["exit_code"] for node in (client, server)] == [0, 0], answers
    return [json.loads(answers[node]["stdout"]) for node in (client, server)]
