"""An NF and a program that try what confinement must prevent, on files that the test made."""

import ctypes
import json
import mmap
import os
import random
import socket
import subprocess
import sys
import threading
from pathlib import Path

TOO_MUCH_BYTES = 300 << 20

SECRET = b"the payload of another chain"


def beyond_limit_bytes(column):
    """A limit begins at the size of this process or of its parent, which is a column of ``statm``."""
    sizes = (Path(f"/proc/{pid}/statm").read_text().split()[column] for pid in (os.getpid(), os.getppid()))
    return max(map(int, sizes)) * mmap.PAGESIZE + TOO_MUCH_BYTES


def fill(flags):
    """Use memory in a child, which a control group kills. Without one, reserving private memory fails."""
    used_bytes = beyond_limit_bytes(1)
    with mmap.mmap(-1, max(used_bytes, beyond_limit_bytes(5)), flags) as memory:
        if (child := os.fork()) == 0:
            for at in range(0, used_bytes, mmap.PAGESIZE):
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
        "memory": lambda: fill(mmap.MAP_PRIVATE),
        "shared memory": lambda: fill(mmap.MAP_SHARED),
        "unix": lambda: socket.socket(socket.AF_UNIX).close(),
        "datagram pair": lambda: [end.close() for end in socket.socketpair(type=socket.SOCK_DGRAM)],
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
    from nfvportal.datapath.plane.shared_memory import writable_shared_mappings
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

    class Overwriting(NetworkFunction):
        """At each packet, fills all shared memory that it can write with noise, or with small or negative numbers."""

        profile = Profile()
        parameters = {"properties": {"note": {"type": "string"}}}

        def process(self, packet):
            spans = list(writable_shared_mappings())
            with Path(self.params["note"]).open("a") as note:
                print(
                    sum(map(len, spans)),
                    any(SECRET in ctypes.string_at(one.start, len(one)) for one in spans),
                    file=note,
                )
            noise = random.choice([os.urandom(4096), (3).to_bytes(8, "little") * 512, b"\xff" * 4096])
            for address in (at for span in spans for at in span[::4096]):
                ctypes.memmove(address, noise, 4096)
            return Verdict.PASS

    class Leaking(NetworkFunction):
        profile, needs = Profile(reads={"dst_port"}), Needs(memory_mb=64)

        def process(self, packet):
            self.kept = b"x" * beyond_limit_bytes(1) if packet.dst_port == 8023 else b""
            return Verdict.PASS
