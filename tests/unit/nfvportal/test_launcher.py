"""What the ``nfvportal`` command and ``make setup`` do with an environment that another Python has left behind."""

import subprocess
import venv

import pytest

from nfvportal import launcher
from nfvportal.server import setup
from tests.support.wheels import OTHER_VERSION, OUR_PYTHON, give_to_another_python


@pytest.fixture
def environment(tmp_path):
    venv.create(made := tmp_path / "venv", symlinks=True)
    site = made / "lib" / OUR_PYTHON / "site-packages"
    for name in ("django", "nfvportal", "nfvportal-0.12.0.dist-info"):
        (site / name).mkdir()
    (site / "nfvportal/__init__.py").touch()
    (site / "nfvportal/cli.py").write_text("def main(): print('started')")
    return made


def launch(environment):
    done = subprocess.run(
        [environment / "bin/python", "-I", launcher.__file__], capture_output=True, text=True
    )
    return done.returncode, done.stdout + done.stderr


def test_the_command_names_both_versions_and_the_repair(environment):
    assert launch(environment) == (0, "started\n")
    give_to_another_python(environment)
    status, said = launch(environment)
    assert status == 1
    assert f"are for Python {OTHER_VERSION}, but Python is now {OUR_PYTHON.removeprefix('python')}" in said
    assert "Install nfvportal 0.12.0" in said
    assert f"python3 -m venv {environment}\n  {environment}/bin/pip install SOURCE" in said


def test_a_checkout_is_told_to_run_setup_which_replaces_the_environment(environment, monkeypatch):
    monkeypatch.setattr(setup, "VENV", environment)
    monkeypatch.setattr(setup, "VENV_PYTHON", environment / "bin/python")
    (environment / "stamp.place").write_text(str(environment))
    (environment / "stamp.base").touch()
    setup.venv_ensure()
    assert (environment / "stamp.base").exists()
    give_to_another_python(environment)
    assert f"Run `make setup` in {environment.parent}." in launch(environment)[1]
    setup.venv_ensure()
    assert not (environment / "stamp.base").exists()
    assert not launcher.other_python_problem(environment)
