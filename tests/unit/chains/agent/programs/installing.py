"""Installs programs into a test's own folder."""

import json
from pathlib import Path

import pytest


def install(folder: Path, name: str = "custom", **fields: object) -> Path:
    path = folder / f"{name}.yaml"
    path.write_text(
        json.dumps({"type": name, "title": name, "attachment": "passive", "command": ["true"], **fields})
    )
    return path


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The device's programs folder, with an empty folder for Suricata's files."""
    path = tmp_path / "programs"
    (path / "suricata").mkdir(parents=True)
    monkeypatch.setenv("NFV_PROGRAMS_FOLDER", str(path))
    return path
