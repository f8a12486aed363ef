"""The table of built-in commands, by which ``nfvportal`` starts some without Django or any manifest."""

import subprocess
import sys

import pytest

from nfvportal.cli import loaded_summaries
from nfvportal.environment.commands import built_in_commands
from tests import CHECKOUT

LOADED = """
import atexit, sys
from nfvportal.cli import main
atexit.register(lambda: print([each for each in sys.modules if each == "django" or each.endswith("wan.manifest")]))
main()
"""


def test_it_says_what_the_commands_say():
    assert {name: each.summary for name, each in built_in_commands().items()} == loaded_summaries()


@pytest.mark.parametrize("arguments", ["--help", "associate --help", "chain plan FILE", "reassemble --help"])
def test_a_command_without_a_database_loads_neither_django_nor_other_apps(tmp_path, arguments):
    (path := tmp_path / "chain.yml").write_text("name: web\nrate_pps: 100\nnfs: [{name: a, type: monitor}]\n")
    command = [sys.executable, "-c", LOADED, *arguments.replace("FILE", str(path)).split()]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "[]"


@pytest.mark.slow
@pytest.mark.parametrize("arguments", ["apps", "lab --help", "paper", "serve --help", "up --help"])
def test_a_command_that_needs_only_the_settings_loads_no_models(arguments):
    script = LOADED.replace('each == "django" or each.endswith("wan.manifest")', '"inventory.models" in each')
    command = [sys.executable, "-c", script, *arguments.split()]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "[]"
