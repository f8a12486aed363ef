"""Source trees of earlier releases, from git history."""

import shutil
import subprocess
from pathlib import Path

from tests import CHECKOUT


def has_release(release: str) -> bool:
    """Whether git history holds the release; a shallow clone or a source archive does not."""
    command = ["git", "cat-file", "-e", f"{release}^{{commit}}"]
    if shutil.which("git") is None:
        return False
    return subprocess.run(command, cwd=CHECKOUT, capture_output=True, check=False).returncode == 0


def release_extract(release: str, target: Path, *paths: str) -> None:
    """Write the release's files, all or only those under ``paths``, into an existing directory."""
    archive = subprocess.run(
        ["git", "archive", release, *paths], cwd=CHECKOUT, capture_output=True, check=True
    )
    subprocess.run(["tar", "-x", "-C", target], input=archive.stdout, check=True)
