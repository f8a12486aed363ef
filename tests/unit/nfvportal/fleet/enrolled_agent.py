"""An enrolled agent, and another version of its archive."""

import io
import os
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nfvportal.portal.fleet.agent_archive import agent_archive
from tests.support.waiting import PATIENCE_S

UPDATES = "nfvportal/agent/updates.py"


def other_version(old: str = "", new: str = "") -> bytes:
    """Return an agent whose module for updates differs: by a comment, or also by other words."""
    made = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(agent_archive())) as read, zipfile.ZipFile(made, "w") as written:
        for name in read.namelist():
            content = read.read(name)
            if name == UPDATES:
                assert old.encode() in content
                content = content.replace(old.encode(), new.encode()) + b"# another version\n"
            written.writestr(name, content)
    return made.getvalue()


@contextmanager
def joined_agent(folder: Path, portal: str) -> Iterator["subprocess.Popen[bytes]"]:
    """Run the agent that lies in the folder, as its unit does."""
    command = [
        sys.executable, "-m", "nfvportal.agent", "--device", "gw", "--token-file", str(folder / "token"), "--portal",
        portal, "--state-dir", str(folder / "state"),
    ]  # fmt: skip
    process = subprocess.Popen(
        command, cwd=folder, env={**os.environ, "PYTHONPATH": str(folder / "agent.zip")}
    )
    try:
        yield process
        assert process.poll() is None, "it lives on"
    finally:
        process.terminate()
        process.wait(timeout=PATIENCE_S)
