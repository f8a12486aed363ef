"""What ``manage.py install`` does to a portal that runs."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from django.core.management.base import CommandError

from nfvportal.server.installation import FLEET_UNITS
from nfvportal.server.management.commands.install import Command


def test_an_update_replaces_workers_before_those_who_send_them_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    commands: list[str] = []
    monkeypatch.setattr(Path, "exists", lambda _: True)
    monkeypatch.setattr(Command, "_run", lambda _, *command: commands.append(" ".join(command)) or "")
    monkeypatch.setattr(Command, "_wait_for", lambda *_: None)
    Command()._start()
    restarted = [command.split()[2] for command in commands if command.startswith("systemctl restart")]
    assert restarted[:2] == ["nfvportal-worker-*", "nfvportal-beat"]
    assert restarted[2:] == [*FLEET_UNITS, "nfvportal-web@8001.service", "nfvportal-web@8002.service"]
    assert len(FLEET_UNITS) >= 2


def test_a_web_process_that_cannot_start_is_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Command, "_run", lambda *_: "3\n")  # how often systemd started it again
    with pytest.raises(CommandError, match="journalctl"):
        Command()._wait_for("nfvportal-web@9.service", pytest.fail)


@pytest.mark.parametrize(
    ("text", "cause"),
    [('{\n"nfv_profile": "production",\n}', "is not valid JSON"), ("[]", "must be an object")],
)
def test_a_malformed_settings_file_stops_every_command(tmp_path: Path, text: str, cause: str) -> None:
    (tmp_path / "settings.json").write_text(text)
    env = {**os.environ, "NFV_STATE_DIR": str(tmp_path)}
    command = [sys.executable, "-m", "nfvportal", "apps"]
    done = subprocess.run(command, env=env, text=True, capture_output=True, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith(f"{tmp_path}/settings.json: line ")
    assert cause in done.stderr
