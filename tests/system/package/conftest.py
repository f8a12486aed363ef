"""One wheel and one installation for all tests of this folder."""

import shutil
import sys
import sysconfig
import tempfile
from importlib.util import cache_from_source
from pathlib import Path

import pytest

from tests import CHECKOUT
from tests.system.package.installation import Installation, locked_versions, uv


@pytest.fixture(scope="session")
def home():
    folder = Path(tempfile.mkdtemp(prefix="nfvhome-"))  # short: it holds Unix sockets
    folder.chmod(0o755)
    yield folder
    shutil.rmtree(folder)


@pytest.fixture(scope="session")
def wheel(home):
    """Built through the source distribution, so that both are complete."""
    uv("build", "--python", sys.executable, "--out-dir", home / "dist", CHECKOUT)
    return next((home / "dist").glob("*.whl"))


@pytest.fixture(scope="session")
def installed(home, wheel):
    """The wheel and the example plugin, in an environment that has nothing else."""
    installation = Installation(home)
    uv("venv", "--python", sys.executable, home / "venv")
    uv(
        "pip", "install", "--python", installation.python, "--constraints", locked_versions(home),
        "--reinstall-package", "nfvportal-diskwatch", wheel, CHECKOUT / "examples/diskwatch",
    )  # fmt: skip
    bytecode_share(home / "venv")
    return installation


def bytecode_share(venv):
    """Copy the checkout's bytecode of the dependencies. Python ignores a file that does not match its source."""
    ours, (theirs,) = Path(sysconfig.get_path("purelib")), venv.glob("lib/*/site-packages")
    for source in theirs.rglob("*.py"):
        if (cached := Path(cache_from_source(ours / source.relative_to(theirs)))).exists():
            (source.parent / "__pycache__").mkdir(exist_ok=True)
            shutil.copy(cached, source.parent / "__pycache__")
