"""Paths of an instance: defaults, overrides, and the length limit of Unix sockets."""

from pathlib import Path

import pytest

from nfvportal.common import layout
from nfvportal.environment.paths import RUN_DIR_MAX_BYTES, Paths
from nfvportal.server.errors import SuperviseError
from nfvportal.server.keys import keys_ensure
from tests import CHECKOUT

SOCKET_PATH_MAX_BYTES = 107


def test_defaults_lie_in_the_checkout() -> None:
    assert Paths.from_env({}).state == CHECKOUT / "var"
    assert Paths.from_env({"NFV_STATE_DIR": "/srv/portal"}).run == Path("/srv/portal/run")


def test_an_installed_package_uses_the_servers_or_the_users_data_directory(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr(layout, "IS_CHECKOUT", False)
    monkeypatch.setattr(layout, "SERVER_STATE_DIR", tmp_path / "server")
    assert Paths.from_env({"HOME": "/home/a"}).state == Path("/home/a/.local/share/nfvportal")
    assert Paths.from_env({"HOME": "/home/a", "XDG_DATA_HOME": "/data"}).state == Path("/data/nfvportal")
    (tmp_path / "server").mkdir()
    assert Paths.from_env({"HOME": "/home/a"}).state == tmp_path / "server"


def test_environment_wins() -> None:
    paths = Paths.from_env({"NFV_STATE_DIR": "/a", "NFV_RUN_DIR": "/b"})
    assert (paths.state, paths.run) == (Path("/a"), Path("/b"))


@pytest.mark.parametrize("length", [10, RUN_DIR_MAX_BYTES - 8, RUN_DIR_MAX_BYTES, 300])
def test_every_socket_fits_however_deep_the_checkout_lies(length: int) -> None:
    paths = Paths.from_env({"NFV_STATE_DIR": "/" + "d" * length + "/var"})
    for socket_path in (paths.web_socket, paths.lab_socket, paths.valkey_socket, paths.run / ".s.PGSQL.5432"):
        assert len(str(socket_path)) <= SOCKET_PATH_MAX_BYTES


def test_deep_checkouts_do_not_share_a_run_directory() -> None:
    first = Paths.from_env({"NFV_STATE_DIR": "/" + "d" * 200 + "/one"})
    second = Paths.from_env({"NFV_STATE_DIR": "/" + "d" * 200 + "/two"})
    assert first.run != second.run


def test_directories_are_private(tmp_path: Path) -> None:
    paths = Paths(state=tmp_path / "state", run=tmp_path / "run")
    paths.make_directories()
    for directory in (paths.state, paths.run, paths.agents, paths.logs):
        assert directory.stat().st_mode & 0o077 == 0


def test_keys_are_made_once_and_stay(tmp_path: Path) -> None:
    paths = Paths(state=tmp_path, run=tmp_path)
    made = keys_ensure(paths)
    assert keys_ensure(paths) == made
    assert paths.secrets.stat().st_mode & 0o077 == 0
    assert len(made["secret_key"]) >= 50


def test_damaged_keys_are_an_error_not_new_keys(tmp_path: Path) -> None:
    paths = Paths(state=tmp_path, run=tmp_path)
    paths.secrets.write_text("{")
    with pytest.raises(SuperviseError, match="damaged"):
        keys_ensure(paths)
    assert paths.secrets.read_text() == "{"
