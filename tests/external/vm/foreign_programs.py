"""Runs a command for which Arm programs are executable: ``python foreign_programs.py COMMAND...``, as root.

QEMU is registered as their interpreter in a new user namespace, so nothing changes for the rest of this machine.
"""

import os
import platform
import re
import subprocess
import sys
from pathlib import Path
from typing import Final

# Before it, Linux has one table of interpreters for all namespaces.
LINUX_MIN: Final = (6, 7)
# The shell reports that it has its namespaces, and waits until they have users. A new program then gets their rights.
ENTER: Final = 'echo >&"$1"; read _; shift; exec sh -ec "$0" sh "$@"'
REGISTER: Final = """
mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
cat /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
exec "$@"
"""


def main(command: list[str]) -> int:
    if tuple(map(int, re.findall(r"\d+", platform.release())[:2])) < LINUX_MIN:
        sys.exit("Building the Arm image needs Linux 6.7 or later on this machine.")
    entered, report = os.pipe()
    shell = subprocess.Popen(
        ["unshare", "--user", "--mount", "bash", "-ec", ENTER, REGISTER, str(report), *command],
        stdin=subprocess.PIPE,
        pass_fds=[report],
    )
    os.close(report)
    if os.read(entered, 1):
        for name in ("uid_map", "gid_map"):
            Path(f"/proc/{shell.pid}/{name}").write_text("0 0 65536")
    shell.communicate(b"\n")
    return shell.returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
