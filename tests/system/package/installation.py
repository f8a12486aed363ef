"""nfvportal installed from a package into an empty virtual environment outside the checkout."""

import contextlib
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.environment.paths import Paths
from nfvportal.server.setup import clean_environment
from tests import CHECKOUT
from tests.bed import processes
from tests.bed.client import Operator
from tests.bed.portal import WholePortal, portal_environment

UV = Path(sys.executable).with_name("uv")


def run(*argv, **options):
    return processes.run(*argv, timeout_s=900, **options)


def uv(*arguments):
    return run(UV, *arguments, env=clean_environment())


def locked_versions(folder):
    """Return a constraints file, so that a new release of a dependency cannot fail the suite."""
    pins = re.findall(r"^(\w.*?) \\$", (CHECKOUT / "requirements/base.txt").read_text(), re.MULTILINE)
    (folder / "constraints.txt").write_text("\n".join(pins))
    return folder / "constraints.txt"


@dataclass
class Installation:
    """``home`` is the user's home directory and working directory; the environment is ``home/venv``."""

    home: Path
    password: str = ""

    @property
    def python(self):
        return self.home / "venv/bin/python"

    @property
    def paths(self):
        return Paths.from_env({"NFV_STATE_DIR": str(self.home / ".local/share/nfvportal")})

    def environment(self, **settings):
        kept = {name: value for name, value in portal_environment().items() if not name.startswith("XDG_")}
        return {**kept, "HOME": str(self.home), "NFV_CACHE_DIR": str(cache_directory()), **settings}

    def command(self, *arguments, **settings):
        argv = [self.python.with_name("nfvportal"), *arguments]
        env = self.environment(**settings)
        return subprocess.run(
            argv, cwd=self.home, env=env, text=True, capture_output=True, timeout=900, check=False
        )

    @contextlib.contextmanager
    def process(self, name, argv, **settings):
        process = processes.spawn(
            argv, self.home / f"{name}.log", cwd=self.home, env=self.environment(**settings)
        )
        try:
            yield process
        finally:
            processes.end(process)

    @contextlib.contextmanager
    def portal(self, **settings):
        """Run ``nfvportal up``; yield a client that is logged in."""
        # Named explicitly: on a machine with a production portal, the default would be that portal's directory.
        environment = self.environment(NFV_STATE_DIR=str(self.paths.state), **settings)
        program = [self.python.with_name("nfvportal")]
        with WholePortal(self.home, program=program, cwd=self.home, environment=environment) as portal:
            portal.start()
            self.password = self.password or portal.password
            yield Operator(portal.url, self.password)
