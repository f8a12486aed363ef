"""An NF and a program that try what confinement must prevent, on files that the test made."""

import socket
import subprocess
import sys
from pathlib import Path


def attempts(folder, nft):
    """Return the names of the attempts that succeeded."""
    tried = {
        "read": lambda: Path(folder, "token").read_text(),
        "write": lambda: Path(folder, "open", "note").write_text("x"),
        "nftables": lambda: subprocess.run([nft, "add table ip pried"], check=True, capture_output=True),
        "memory": lambda: bytes(300 << 20),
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
    print("succeeded", len(attempts(*sys.argv[1:])), flush=True)
    socket.socket(socket.AF_PACKET, socket.SOCK_RAW).recv(1)  # it has no protocol, so this waits for good
else:
    from nfvportal.sdk.nf import Needs, NetworkFunction, Profile, Verdict

    class Legacy(NetworkFunction):
        profile = Profile()
        parameters = {"properties": {"folder": {"type": "string"}, "nft": {"type": "string"}}}

        def process(self, packet):
            self.emit("tried", succeeded=attempts(**self.params))
            return Verdict.PASS

    class Declared(Legacy):
        needs = Needs(memory_mb=64)
