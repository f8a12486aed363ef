"""Checks from outside that a process is confined."""

from pathlib import Path

from nfvportal.linux.confinement.credentials import CAPABILITIES, user_for


def assert_confined(pid, *capabilities):
    kept = sum(1 << CAPABILITIES[name] for name in ("dac_read_search", *capabilities))
    for task in Path(f"/proc/{pid}/task").iterdir():
        status = dict(
            line.split(":\t", 1) for line in (task / "status").read_text().splitlines() if ":\t" in line
        )
        assert (status["NoNewPrivs"], status["Seccomp"]) == ("1", "2")
        assert int(status["CapPrm"], 16) & ~kept == 0
        assert "0" not in status["Uid"].split() or user_for("") is None
