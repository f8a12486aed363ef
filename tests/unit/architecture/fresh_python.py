"""Runs code in a new interpreter."""

import subprocess
import sys

from tests import CHECKOUT


def printed(code: str) -> list[str]:
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=CHECKOUT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.split()
