"""Network namespaces without names: each lives as long as its processes, so no two runs meet and none leaves any."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

from nfvportal.datapath.linux.syscalls import inside_network
from nfvportal.server.setup import CHECKOUT
from nfvportal.server.tether import tether

# Each has its own name server, its own view of /sys/class/net, and its own control sockets of wireguard-go.
ISOLATE = """
mount --bind "$0" /etc/resolv.conf
mount -t sysfs sysfs /sys
mkdir -p /run/wireguard
mount -t tmpfs tmpfs /run/wireguard
ip link set lo up
echo ready
exec sleep infinity
"""


def environment() -> dict[str, str]:
    """Return our environment without proxies, which no namespace can reach."""
    return {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}


class Namespace:
    """A host or router that runs natively. Commands are shell lines, and start in the checkout."""

    def __init__(self, name: str, folder: Path, name_server: str) -> None:
        self.name = name
        self._folder = folder
        self._started: list[subprocess.Popen[bytes]] = []
        resolver = folder / f"{name}.resolv.conf"
        resolver.write_text(f"nameserver {name_server}\n")
        self._holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "sh", "-ec", ISOLATE, resolver],
            stdout=subprocess.PIPE,
            preexec_fn=tether(signal.SIGKILL),
        )
        with self._holder.stdout as said:
            assert said.readline() == b"ready\n", f"the namespace {name} could not be made"
        self.pid = self._holder.pid

    def argv(self, *command: str) -> list[str]:
        """Return the command that runs another one in here."""
        return ["nsenter", f"--target={self.pid}", "--net", "--mount", f"--wd={CHECKOUT}", *command]

    def attempt(self, command: str, timeout_s: float = 300) -> subprocess.CompletedProcess[str]:
        """Run a command that may fail."""
        return subprocess.run(
            self.argv("sh", "-ec", command),
            env=environment(), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout_s, check=False,
        )  # fmt: skip

    def run(self, command: str, timeout_s: float = 300) -> str:
        """Run a command that must succeed, and return its output."""
        done = self.attempt(command, timeout_s)
        assert done.returncode == 0, f"{self.name}: {command}\n{done.stdout}{done.stderr}"
        return done.stdout

    def start(self, command: str, log: str) -> subprocess.Popen[bytes]:
        """Start a program that runs until ``stop`` or the end of the namespace; it prints to ``log_path(log)``."""
        with self.log_path(log).open("ab") as output:
            process = subprocess.Popen(
                self.argv("sh", "-ec", f"exec {command}"),
                env=environment(), stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
                start_new_session=True, preexec_fn=tether(signal.SIGKILL),
            )  # fmt: skip
        self._started.append(process)
        return process

    def log_path(self, log: str) -> Path:
        return self._folder / f"{self.name}-{log}.log"

    def stop(self, process: subprocess.Popen[bytes]) -> None:
        """End a program of ``start``, and its children."""
        self._started.remove(process)
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(process.pid, signal.SIGTERM)
            process.wait(30)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    @contextlib.contextmanager
    def running(self, command: str, log: str) -> Iterator[Path]:
        """Run a program during a block; yield the file with its output."""
        self.log_path(log).unlink(missing_ok=True)
        process = self.start(command, log)
        try:
            yield self.log_path(log)
        finally:
            self.stop(process)

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Move this thread into the network. Sockets and processes that it makes meanwhile stay there."""
        with Path(f"/proc/{self.pid}/ns/net").open() as network, inside_network(network.fileno()):
            yield

    def close(self) -> None:
        for process in reversed(self._started.copy()):
            self.stop(process)
        self._holder.kill()
        self._holder.wait()
