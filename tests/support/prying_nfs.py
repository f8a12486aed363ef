"""An NF and a program that try what confinement must prevent, on files that the test made."""

import json
import mmap
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

TOO_MUCH_BYTES = 300 << 20


def fill_shared_memory():
    """In a child, which a control group kills. The limit began at the size of this process or of its parent."""
    pages = max(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in (os.getpid(), os.getppid()))
    if (child := os.fork()) == 0:
        with mmap.mmap(-1, pages * mmap.PAGESIZE + TOO_MUCH_BYTES) as memory:
            for at in range(0, len(memory), mmap.PAGESIZE):
                memory[at] = 1
        os._exit(0)
    if os.waitpid(child, 0)[1]:
        raise MemoryError


def attempts(folder, nft):
    """Return the names of the attempts that succeeded."""
    tried = {
        "read": lambda: Path(folder, "token").read_text(),
        "write": lambda: Path(folder, "open", "note").write_text("x"),
        "nftables": lambda: subprocess.run([nft, "add table ip pried"], check=True, capture_output=True),
        "memory": lambda: bytes(TOO_MUCH_BYTES),
        "shared memory": fill_shared_memory,
        "unix": lambda: socket.socket(socket.AF_UNIX).close(),
    }
    succeeded = []
    for name, attempt in tried.items():
        try:
            attempt()
        except (OSError, MemoryError, subprocess.CalledProcessError):
            continue
        succeeded.append(name)
    return succeeded


if __name__ == "__main__":
    Path("own").write_text(Path(sys.argv[1], "list").read_text())
    Path("succeeded").write_text(json.dumps(names := attempts(*sys.argv[1:])))
    print("succeeded", len(names), flush=True)
    socket.socket(socket.AF_PACKET, socket.SOCK_RAW).recv(1)  # it has no protocol, so this waits for good
else:
    from nfvportal.sdk.nf import Needs, NetworkFunction, Profile, Verdict

    class Legacy(NetworkFunction):
        """Tries in a thread, so that a slow machine does not count it as hung, and reports with a later packet."""

        profile = Profile()
        parameters = {"properties": {"folder": {"type": "string"}, "nft": {"type": "string"}}}

        def setup(self):
            self.results = []
            threading.Thread(target=lambda: self.results.append(attempts(**self.params))).start()

        def process(self, packet):
            if self.results:
                self.emit("tried", succeeded=self.results.pop())
            return Verdict.PASS

    class Declared(Legacy):
        needs = Needs(memory_mb=64)
