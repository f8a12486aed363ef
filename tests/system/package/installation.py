"""nfvportal installed from a package into an empty virtual environment outside the checkout."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from nfvportal.plane.jit.directory import cache_directory
from nfvportal.supervise.check import RoundTrip
from nfvportal.supervise.paths import Paths
from nfvportal.supervise.setup import clean_environment
from nfvportal.supervise.tether import tether
from tests import CHECKOUT
from tests.bed.portal import OWN_NAMES, PASSWORD
from tests.support.waiting import wait_until

UV = Path(sys.executable).with_name("uv")


def run(*argv, **options):
    done = subprocess.run(argv, text=True, capture_output=True, timeout=900, check=False, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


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
        kept = {
            name: value
            for name, value in os.environ.items()
            if name not in OWN_NAMES and not name.startswith("XDG_")
        }
        return {**kept, "HOME": str(self.home), "NFV_CACHE_DIR": str(cache_directory()), **settings}

    def command(self, *arguments, **settings):
        argv = [self.python.with_name("nfvportal"), *arguments]
        env = self.environment(**settings)
        return subprocess.run(
            argv, cwd=self.home, env=env, text=True, capture_output=True, timeout=900, check=False
        )

    @contextlib.contextmanager
    def process(self, name, argv, **settings):
        with (self.home / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(
                argv, cwd=self.home, env=self.environment(**settings), stdin=subprocess.DEVNULL, stdout=log,
                stderr=log, start_new_session=True, preexec_fn=tether(signal.SIGTERM),
            )  # fmt: skip
        try:
            yield process
        finally:
            process.terminate()
            process.wait(timeout=120)

    @contextlib.contextmanager
    def portal(self, **settings):
        """Run ``nfvportal up``; yield a client that is logged in."""
        log = self.home / "up.log"
        argv = [self.python.with_name("nfvportal"), "up", "--port", "0"]
        # Named explicitly: on a machine with a production portal, the default would be that portal's directory.
        with self.process("up", argv, NFV_STATE_DIR=str(self.paths.state), **settings) as process:
            wait_until(
                lambda: "Ctrl-C" in log.read_text() or process.poll() is not None, "start", within_s=600
            )
            assert process.poll() is None, log.read_text()
            self.password = self.password or PASSWORD.search(log.read_text())[1]
            trip = RoundTrip(json.loads(self.paths.instance.read_text())["web_url"], self.password)
            trip.login()
            yield trip.browser
