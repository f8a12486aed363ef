"""Helpers for tests of confinement."""

import contextlib
import json
from pathlib import Path

from nfvportal.datapath.linux.confinement.credentials import CAPABILITIES, user_for
from tests.support import prying_nfs


def assert_confined(pid, *capabilities):
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            assert_status_confined((task / "status").read_text(), *capabilities)


def assert_status_confined(text, *capabilities):
    kept = sum(1 << CAPABILITIES[name] for name in ("dac_read_search", *capabilities))
    status = dict(line.split(":\t", 1) for line in text.splitlines() if ":\t" in line)
    assert (status["NoNewPrivs"], status["Seccomp"]) == ("1", "2")
    assert int(status["CapPrm"], 16) & ~kept == 0
    assert "0" not in status["Uid"].split() or user_for("") is None


def prying_manifest(python, folder, nft, **fields):
    """Return the text of the manifest that runs ``prying_nfs.py``."""
    fixed = {
        "type": "prying", "title": "Prying", "attachment": "passive", "ready": "^succeeded", "timeout_s": 300,
        "files": {"prying.py": Path(prying_nfs.__file__).read_text()},
        "command": [python, "-S", "prying.py", str(folder), nft],
        "output": [{"regex": r"^succeeded (?P<count>\d+)", "set": {"succeeded": "{{ count }}"}}],
    }  # fmt: skip
    return json.dumps(fixed | fields)
