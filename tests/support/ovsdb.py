"""Real clusters of OVSDB servers on the loopback, with a small database of their own."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from nfvportal.server.tether import tether
from tests.bed.network import HERE, at
from tests.support.etcd import free_port
from tests.support.waiting import PATIENCE_S, wait_until

DATABASE = "Controllers"
SCHEMA = {"name": DATABASE, "version": "1.0.0", "tables": {"T": {"columns": {"v": {"type": "integer"}}}}}
# An election while a server joins can leave it joining for good, so the short timer applies only afterwards.
JOIN_TIMER_MS, TIMER_MS = 10_000, 500
_PATH = os.pathsep.join([os.environ.get("PATH", ""), "/usr/sbin", "/sbin"])


@dataclass(frozen=True)
class Server:
    """A running server. ``control``: its control socket."""

    url: str
    control: Path
    process: "subprocess.Popen[bytes]"

    def kill(self) -> None:
        """End it as a power cut would."""
        self.process.kill()
        self.process.wait()

    def status(self) -> str:
        """Return what Open vSwitch's own tool says."""
        return self.tell("cluster/status")

    def tell(self, command: str, *words: str) -> str:
        """Have it do something, by Open vSwitch's own tool."""
        return _run("ovs-appctl", "-t", str(self.control), command, DATABASE, *words)


def why_not() -> str:
    """Return why there is no OVSDB here, or nothing."""
    missing = [
        name for name in ("ovsdb-server", "ovsdb-tool", "ovs-appctl") if not shutil.which(name, path=_PATH)
    ]
    return f"no {missing[0]}: install the package openvswitch-switch" if missing else ""


@contextmanager
def ovsdb_run(
    count: int, *options: str, scheme: str = "tcp", prefix: str = "127.0.0", machines: Sequence[str] = ()
) -> Iterator[list[Server]]:
    """Run a cluster until the block ends; all have joined when it begins.

    Each server has an address of its own: 127.0.0.2 and so on; all listen for clients at the same port.

    Args:
        prefix: of their addresses.
        machines: where they run; none: all run here.
    """
    port, peer_port = free_port("127.0.0.2"), free_port("127.0.0.3")
    with tempfile.TemporaryDirectory(prefix="ovsdb-") as folder, ExitStack() as stack:
        schema = Path(folder, "schema")
        schema.write_text(json.dumps(SCHEMA))
        servers: list[Server] = []
        first = f"tcp:{prefix}.2:{peer_port}"
        for index in range(2, count + 2):
            data, own = f"{folder}/{index}.db", f"tcp:{prefix}.{index}:{peer_port}"
            if own == first:
                _run(
                    "ovsdb-tool",
                    f"--election-timer={JOIN_TIMER_MS}",
                    "create-cluster",
                    data,
                    str(schema),
                    own,
                )
            else:
                _run("ovsdb-tool", "join-cluster", data, DATABASE, own, first)
            control = Path(folder, f"{index}.ctl")
            command = [
                "ovsdb-server", data, f"--unixctl={control}", f"--remote=p{scheme}:{port}:{prefix}.{index}",
                "--disable-file-column-diff", *options,
            ]  # fmt: skip
            with at(machines[index - 2] if machines else HERE):
                process = subprocess.Popen(
                    command,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    env=os.environ | {"PATH": _PATH, "OVS_RUNDIR": folder},
                    preexec_fn=tether(signal.SIGKILL),
                )
            servers.append(Server(f"{scheme}://{prefix}.{index}:{port}", control, process))
            stack.callback(servers[-1].kill)
            _wait_for_all(servers, lambda status: status.count(" at tcp:") == len(servers), "have joined")

        def has_short_timer(status: str) -> bool:
            servers[0].tell("cluster/change-election-timer", str(TIMER_MS))
            return f"Election timer: {TIMER_MS}\n" in status

        _wait_for_all(servers, has_short_timer, "have the short timer")
        yield servers


@contextmanager
def wiped(server: Server, *, joins: Server | None = None) -> Iterator[Server]:
    """Start a server again without its file. It founds a new cluster, unless it ``joins`` that of another."""
    own = _peer_address(server)
    server.kill()
    data = server.control.with_suffix(".db")
    data.unlink()
    if joins:
        _run("ovsdb-tool", "join-cluster", str(data), DATABASE, own, _peer_address(joins))
    else:
        _run("ovsdb-tool", "create-cluster", str(data), str(data.with_name("schema")), own)
    process = subprocess.Popen(
        server.process.args,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env=os.environ | {"PATH": _PATH, "OVS_RUNDIR": str(data.parent)},
        preexec_fn=tether(signal.SIGKILL),
    )
    new = Server(server.url, server.control, process)
    try:
        _wait_for_all([new], lambda status: "Status: cluster member" in status, "are members")
        yield new
    finally:
        new.kill()


def _peer_address(server: Server) -> str:
    return server.status().partition("Address: ")[2].split()[0]


def _wait_for_all(servers: Sequence[Server], condition: Callable[[str], bool], what: str) -> None:
    try:
        wait_until(
            lambda: all(condition(one.status()) for one in servers), f"all servers {what}", every_s=0.05
        )
    except AssertionError as error:
        raise AssertionError("\n".join([str(error), *(one.status() for one in servers)])) from None


def _run(*command: str) -> str:
    environment = os.environ | {"PATH": _PATH}
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=PATIENCE_S, env=environment
    )
    return done.stdout
