"""A LAN router for BGP tests: BIRD with a configuration of its own, controlled through ``birdc``."""

import re
import shutil
import subprocess
from contextlib import contextmanager

import pytest

from nfvportal.datapath.linux.commands import find_program, run_command
from nfvportal.server.setup import tool_path
from tests.support.waiting import wait_until

needs_bird = pytest.mark.skipif(not shutil.which("bird", path=tool_path()), reason="needs bird2")


class LanRouter:
    def __init__(self, folder, gateway, number=65001, options=""):
        self._path, self._socket = folder / "router.conf", folder / "router.ctl"
        self._family = "ipv6" if ":" in gateway else "ipv4"
        self._session = (
            f"local as {number}; neighbor {gateway} as 65000; direct; connect delay time 1; error wait time 1, 1; "
            f"{options} {self._family} {{ import all; export where source = RTS_STATIC; }};"
        )

    @contextmanager
    def running(self, enter, *prefixes):
        """Run in the namespace that the command ``enter`` enters."""
        self._write(prefixes)
        with subprocess.Popen(
            [*enter, find_program("bird"), "-f", "-c", self._path, "-s", self._socket]
        ) as process:
            try:
                wait_until(self._socket.exists, "the router runs")
                yield self
            finally:
                process.terminate()

    def announce(self, *prefixes):
        self._write(prefixes)
        self.command("configure")

    def learned(self):
        return set(re.findall(r"^\S+/\d+", self.command("show route protocol wan"), re.MULTILINE))

    def command(self, text):
        return run_command(["birdc", "-s", str(self._socket), text])

    def _write(self, prefixes):
        routes = "".join(f"route {prefix} blackhole; " for prefix in prefixes)
        self._path.write_text(
            f"router id 192.0.2.99; protocol device {{}}\nprotocol static {{ {self._family}; {routes}}}\n"
            f"protocol bgp wan {{ {self._session} }}\n"
        )
