"""A programs folder for each test."""

from pathlib import Path

import pytest


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The device's programs folder, with an empty folder for Suricata's files."""
    path = tmp_path / "programs"
    (path / "suricata").mkdir(parents=True)
    monkeypatch.setenv("NFV_PROGRAMS_FOLDER", str(path))
    return path
