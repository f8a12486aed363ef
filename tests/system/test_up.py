"""``manage.py up`` as a whole, without the lab: start, second start, kill -9, stop, what remains."""

import re
import signal
import socket
from pathlib import Path

import pytest

from nfvportal.server.janitor import live_groups
from nfvportal.server.locks import supervisor_pid
from nfvportal.server.processes import fleet_count, web_lives
from tests.bed.portal import WholePortal, portal_environment, portal_folder

WORKERS = {"worker-control", "worker-engine", "worker-jobs", "worker-notices"}
FLEET = {f"fleet-{number + 1}" for number in range(fleet_count())}
ALL_PROCESSES = {"postgres", "valkey", "web", "beat"} | WORKERS | FLEET


def groups_of(portal: WholePortal) -> set[int]:
    return set(portal.instance()["pids"].values())


@pytest.mark.long
def test_first_start_second_start_kill_and_ctrl_c(tmp_path: Path) -> None:
    with (
        portal_folder() as folder,
        WholePortal(folder, environment=portal_environment(LAB_ENABLED="0")) as portal,
    ):
        check_first_start_says_what_it_starts_and_shows_the_password_once(portal)
        check_second_start_on_the_same_data_is_refused(portal, tmp_path)
        check_a_killed_portal_starts_again_at_once_and_keeps_the_data(portal)
        check_ctrl_c_leaves_nothing(portal)


def check_first_start_says_what_it_starts_and_shows_the_password_once(portal: WholePortal) -> None:
    portal.start()
    said = portal.output()
    for name in ALL_PROCESSES | {"migrations"}:
        assert re.search(rf"^  {name} +\d+\.\d s$", said, flags=re.MULTILINE), (name, said)
    assert re.search(r"Ready in \d+\.\d s: http://localhost:\d+/", said)
    assert len(re.findall(r"one-time password \S{16}", said)) == 1
    assert set(portal.instance()["pids"]) == ALL_PROCESSES, "LAB_ENABLED=0 means no lab"
    assert "demo inventory" not in said
    assert web_lives(portal.paths.web_socket)


def check_second_start_on_the_same_data_is_refused(portal: WholePortal, folder: Path) -> None:
    process = portal.process
    with WholePortal(folder, environment=portal.environment) as second:
        second.spawn()
        assert second.process.wait(timeout=120) == 1
    assert f"already running on {portal.paths.state} (process {process.pid})" in second.output()


def check_a_killed_portal_starts_again_at_once_and_keeps_the_data(portal: WholePortal) -> None:
    process = portal.process
    groups = groups_of(portal)
    process.kill()
    process.wait(timeout=120)
    portal.start()
    said = portal.output()
    assert not live_groups() & groups
    assert "one-time password" not in said
    assert "changepassword admin" in said


def check_ctrl_c_leaves_nothing(portal: WholePortal) -> None:
    process = portal.process
    groups = groups_of(portal)
    process.send_signal(signal.SIGINT)
    assert process.wait(timeout=120) == 0
    assert not live_groups() & groups
    assert not portal.paths.instance.exists()
    assert not portal.paths.web_socket.exists()
    assert supervisor_pid(portal.paths) is None


def test_port_in_use_stops_before_anything_starts(tmp_path: Path) -> None:
    portal = WholePortal(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        portal.spawn("--port", str(port))
        assert portal.process.wait(timeout=120) == 1
    assert f"Port {port} on 127.0.0.1 is in use" in portal.output()
    assert not portal.paths.postgres_data.exists()
