"""Python environments into which tests install NF packages."""

import shutil
import sysconfig
import venv
from pathlib import Path

from tests import CHECKOUT
from tests.system.package.installation import uv

FAULTY = {name: f"faulty_nfs:{name.title()}" for name in ("filter", "passive", "asker", "searcher")}
BROKEN = {"no_import": "no_import:Nf", "import_crash": "import_crash:Nf", "no_class": "faulty_nfs:misbehave"}


def write_distribution(folder, entry_points):
    """Put the faulty NFs into a folder as pip would."""
    shutil.copy(Path(__file__).with_name("faulty_nfs.py"), folder)
    (folder / "no_import.py").write_text("print('loading')\nimport a_missing_library\n")
    (folder / "import_crash.py").write_text("import os\nos._exit(7)\n")
    (info := folder / "staged").mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: faulty\nVersion: 1.0\n")
    (info / "entry_points.txt").write_text(
        "\n".join(["[nfvportal.nfs]", *map(" = ".join, entry_points.items())])
    )
    info.rename(folder / "faulty-1.0.dist-info")


class Environment:
    """A virtual environment that also sees the checkout's libraries; the portal does not see its packages."""

    def __init__(self, folder):
        venv.create(folder, symlinks=True)
        self.python, self.command = folder / "bin/python", folder / "bin/nfvportal"
        self.packages = next(folder.glob("lib/python*/site-packages"))
        libraries = sysconfig.get_path("purelib")
        (self.packages / "checkout.pth").write_text(
            f"{CHECKOUT}\nimport site; site.addsitedir({libraries!r})\n"
        )
        self.command.write_text(f"#!{self.python}\nfrom nfvportal.cli import main\nmain()\n")
        self.command.chmod(0o755)

    def install(self, project):
        uv("pip", "install", "--reinstall", "--python", self.python, project)
