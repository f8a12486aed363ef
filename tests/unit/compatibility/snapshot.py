"""Record the public interface of a release: ``python -m tests.unit.compatibility.snapshot COMMIT``.

Commit the file that it writes to ``interfaces/``; ``test_interfaces.py`` then compares the product with it.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from tests import CHECKOUT
from tests.unit.compatibility.documented_names import contract_names, documented_names

HERE = Path(__file__).resolve().parent
SNAPSHOTS = HERE / "interfaces"


def interface_of(tree: Path, python_names: Iterable[str]) -> dict:
    """Return the interface of the product in a source tree, with its default settings and these names' signatures."""
    with tempfile.TemporaryDirectory(prefix="nfvprobe-") as state:
        kept = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
        given = {"DJANGO_SETTINGS_MODULE": "nfvportal.settings", "NFV_STATE_DIR": state, "NFV_RUN_DIR": state}
        done = subprocess.run(
            [sys.executable, HERE / "interface_probe.py", *python_names],
            cwd=tree, env=kept | given, capture_output=True, text=True, timeout=600, check=False,
        )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def as_text(interface: dict) -> str:
    """Return JSON with one line per command, operation and schema, so that snapshots can be compared and searched."""

    def section(value: object) -> str:
        if not isinstance(value, dict):
            return json.dumps(value, indent=0)
        rows = (
            f"{json.dumps(key)}:{json.dumps(row, sort_keys=True, separators=(',', ':'))}"
            for key, row in sorted(value.items())
        )
        return "{\n" + ",\n".join(rows) + "\n}"

    return "{\n" + ",\n".join(f'"{name}":{section(value)}' for name, value in interface.items()) + "\n}\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="commit or tag of the release")
    name = parser.parse_args().commit
    found = subprocess.run(
        ["git", "rev-parse", "--verify", "--quiet", "--short=8", "--end-of-options", f"{name}^{{commit}}"],
        cwd=CHECKOUT, capture_output=True, text=True, check=False,
    )  # fmt: skip
    if found.returncode:
        parser.error(f"{name} is not a commit of this repository")
    commit = found.stdout.strip()
    with tempfile.TemporaryDirectory(prefix="nfvrelease-") as folder:
        archive = subprocess.run(["git", "archive", commit], cwd=CHECKOUT, stdout=subprocess.PIPE, check=True)
        subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
        tree = Path(folder)
        interface = interface_of(tree, contract_names(tree)) | {"python": documented_names(tree)}
    path = SNAPSHOTS / f"{commit}.json"
    path.write_text(as_text(interface))
    print(path.relative_to(CHECKOUT))


if __name__ == "__main__":
    main()
