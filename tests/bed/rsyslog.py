"""The firm's log server: rsyslog, with TLS."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.bed.network import inside, on
from tests.support.certificates_of_peers import Authority
from tests.support.waiting import wait_until

PROGRAM = shutil.which("rsyslogd") or shutil.which("rsyslogd", path=Path(sys.executable).parent)
needs_rsyslog = pytest.mark.skipif(not PROGRAM, reason="needs rsyslog")
SETTINGS = """
global(defaultNetstreamDriverCAFile="{folder}/ca.pem" defaultNetstreamDriverCertFile="{folder}/own.pem"
       defaultNetstreamDriverKeyFile="{folder}/own.key" workDirectory="{folder}")
module(load="imtcp" streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="anon")
input(type="imtcp" port="6514")
template(name="line" type="string" string="%hostname% %msgid% %msg%\\n")
if $app-name == "nfvportal" then action(type="omfile" file="{folder}/records" template="line")
"""


class Rsyslog:
    """``authority`` is the certificate of the CA that has issued the server's, for ``host``."""

    def __init__(self, folder: Path, machine: str, host: str) -> None:
        self._folder, self._machine, authority = folder, machine, Authority()
        self.authority, issued = authority.certificate, authority.issue(host)
        files = {"ca.pem": self.authority, "own.pem": issued.certificate, "own.key": issued.private_key}
        for name, text in (files | {"rsyslog.conf": SETTINGS.format(folder=folder), "records": ""}).items():
            (folder / name).write_text(text)

    def __enter__(self) -> "Rsyslog":
        modules = Path(sys.prefix).glob("unpacked/usr/lib/*/rsyslog")
        options = "-n", "-iNONE", f"-f{self._folder}/rsyslog.conf", *(f"-M{each}/" for each in modules)
        self._process = subprocess.Popen(inside(self._machine, PROGRAM, *options))
        wait_until(lambda: ":6514" in on(self._machine, "ss -Htln"), "rsyslog listens")
        return self

    def __exit__(self, *_) -> None:
        self._process.terminate()
        self._process.wait()

    def records(self, sender: str, kind: str) -> list[dict]:
        """Return the fields of what it has written."""
        lines = (self._folder / "records").read_text().rpartition("\n")[0].splitlines()
        return [json.loads(line.split(" ", 2)[2]) for line in lines if line.startswith(f"{sender} {kind} ")]
