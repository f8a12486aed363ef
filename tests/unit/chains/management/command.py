"""Runs the command ``chain``."""

from pathlib import Path

from tests.support.commands import without_portal

FILE = """\
name: web-vpn
rate_pps: 2000
nfs:
  - {name: vpn, type: vpn, params: {key: "a secret of 16 letters"}}
  - {name: monitor, type: monitor}
  - {name: firewall, type: firewall}
  - {name: lb, type: load_balancer, params: {vip: 10.9.0.5, backends: [{address: 10.9.0.111}]}}
"""


def run(tmp_path: Path, *arguments: str, text: str = FILE, code: int = 0) -> str:
    """Run the command where no portal runs, and return what it printed (errors too)."""
    path = tmp_path / "chain.yml"
    path.write_text(text)
    done = without_portal().run("chain", arguments[0], str(path), *arguments[1:])
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr
