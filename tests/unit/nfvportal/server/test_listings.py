"""``nfvportal help`` and ``nfvportal apps``."""

import io
import os
import re
import subprocess
import sys

import pytest
from django.core.management import call_command


def test_apps_lists_the_core_and_every_app() -> None:
    out = io.StringIO()
    call_command("apps", stdout=out)
    text = out.getvalue()
    assert set(re.findall(r"(?m)^(\w+): ", text)) == {
        "nfvportal",
        "wan",
        "chains",
        "mptcp",
        "cluster",
        "slices",
    }
    assert re.search(r"demo +apps.wan.seeds:demo_setup, lab.traffic\n", text)
    assert re.search(r"schedule .*wan.rollup", text)


@pytest.mark.slow
def test_help_describes_the_commands_of_the_enabled_apps() -> None:
    env = {**os.environ, "NFV_APPS": "cluster"}
    done = subprocess.run(
        [sys.executable, "-m", "nfvportal"], env=env, text=True, capture_output=True, check=True
    )
    described = dict(re.findall(r"(?m)^  (\w+) +(\S.*)$", done.stdout))
    assert described["backup"] == "Back up the database, keys and settings to one file."
    assert {"up", "gameday", "changepassword"} <= described.keys()
    assert not {"chain", "associate", "makemigrations"} & described.keys()
