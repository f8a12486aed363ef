"""Settings in ``settings.json`` and in the environment: what is accepted, and what stops the start."""

import json
import os
import runpy
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

import nfvportal.environment
from nfvportal.environment.configuration import ENVIRONMENT_ONLY
from nfvportal.plugins import Setting
from nfvportal.plugins.registry import registry
from tests import CHECKOUT
from tools.reference.setting_descriptions import PORTAL_ENVIRONMENT, STORED

DESCRIBED = [name for section in STORED.values() for name in section]


@pytest.fixture
def start(tmp_path):
    """Return a function that loads the settings with a file and an environment of its own."""

    def load(content, **environment):
        if not isinstance(content, bytes):
            content = (content if isinstance(content, str) else json.dumps(content, indent=1)).encode()
        (tmp_path / "settings.json").write_bytes(content)
        with mock.patch.dict(os.environ, {"NFV_STATE_DIR": str(tmp_path), **environment}, clear=True):
            module = type(sys)("nfvportal.environment.configuration")
            exec((CHECKOUT / "nfvportal/environment/configuration.py").read_text(), vars(module))
            with (
                mock.patch.dict(sys.modules, {module.__name__: module}),
                mock.patch.object(nfvportal.environment, "configuration", module),
            ):
                module.setting("NFV_APPS")  # the registry, which reads it, is cached in this process
                return SimpleNamespace(**runpy.run_path(str(CHECKOUT / "nfvportal/settings.py")))

    return load


def test_a_missing_comma_stops_a_command(tmp_path):
    path = tmp_path / "settings.json"
    path.write_bytes((Path(__file__).parent / "inputs/cases/settings-missing-comma.json").read_bytes())
    command = [sys.executable, "manage.py", "check"]
    environment = {**os.environ, "NFV_STATE_DIR": str(tmp_path)}
    done = subprocess.run(command, cwd=CHECKOUT, env=environment, text=True, capture_output=True, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith(f"{path}: line 5: is not valid JSON: a comma")
    assert "after the value in line 4" in done.stderr


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_values_as_administrators_write_them(start, encoding):
    text = """{\r
        "_comment": "Zürich", "NFV_PROFILE": "Production", "log_level": "warning", "debug": "off",\r
        "allowed_hosts": "a.example, b.example", "webhook_networks": ["10.1.2.0/24", "192.0.2.7"],\r
        "portal_origins": "https://a.example/", "oidc_name": "Zürich", "oidc_role_claim": 1.10,\r
        "max_capture_bytes": 2e9, "lab_enabled": true, "oidc_url": false, "portal_url": null\r
    }"""
    found = start(text.encode(encoding))
    assert (found.PRODUCTION, found.DEBUG, found.LAB_ENABLED) == (True, False, True)
    assert found.LOGGING["root"]["level"] == "WARNING"
    assert found.ALLOWED_HOSTS == ["a.example", "b.example"]
    assert list(map(str, found.WEBHOOK_NETWORKS)) == ["10.1.2.0/24", "192.0.2.7/32"]
    assert found.PORTAL_ORIGINS == ["https://a.example"]
    assert (found.OIDC_NAME, found.OIDC_ROLE_CLAIM, found.OIDC_URL) == ("Zürich", "1.10", "")
    assert found.MAX_CAPTURE_BYTES == 2_000_000_000


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ({"port": 1, "alowed_hosts": "a"}, "line 3: alowed_hosts: is not a known setting; did you mean allowed_hosts?"),
        ({"max-capture-bytes": 1}, "did you mean max_capture_bytes?"),
        ({"colour": "red"}, "line 2: colour: is not a known setting; remove it"),
        ({"nfv_state_dir": "/x"}, "use the environment variable NFV_STATE_DIR"),
        ('{"debug": 0,\n"debug": 1}', "line 2: debug: is given twice, in lines 1 and 2"),
        ('{"debug": 0,\n"DEBUG": 1}', "line 2: DEBUG: is given twice, in lines 1 and 2"),
        ({"nfv_profile": "prod"}, "line 2: nfv_profile: must be one of development, test, production"),
        ({"debug": "ture"}, "line 2: debug: must be yes or no, not 'ture'"),
        ({"port": 80_000}, "line 2: port: must be a port"),
        ({"log_level": "loud"}, "line 2: log_level: must be DEBUG, INFO, WARNING or ERROR"),
        ({"allowed_hosts": "https://a.example"}, "must be a host name without a scheme"),
        ({"allowed_hosts": {"a": 1}}, "line 2: allowed_hosts: must be text"),
        ({"portal_origins": "a.example"}, "must be a URL that starts with https:// or http://"),
        ({"webhook_networks": "10.1.2.3/24"}, "line 2: webhook_networks: '10.1.2.3/24' must be an address"),
        ({"database_url": "mysql://u:hunter2@h/d"}, "line 2: database_url: must be a URL"),
        ({"valkey_url": "redis://u:hunter2/x@h"}, "line 2: valkey_url: has an invalid host or port"),
        ({"field_keys": "hunter2"}, "line 2: field_keys: each key must be 32 bytes"),
        ({"oidc_roles": "noc=root"}, "'noc=root' must be GROUP=ROLE"),
        ('{"max_capture_bytes": 50.000}', "line 1: max_capture_bytes: '50.000' is ambiguous"),
        ({"max_capture_bytes": -1}, "must not be negative"),
    ],
)  # fmt: skip
def test_faults_name_file_line_setting_and_cause(start, tmp_path, content, message):
    with pytest.raises(SystemExit) as caught:
        start(content)
    assert str(caught.value).startswith(f"{tmp_path}/settings.json: line ")
    assert message in str(caught.value)
    assert "hunter2" not in str(caught.value)


def test_the_environment_overrides_the_file_and_is_validated(start):
    assert start({"port": 1}, PORT="2").PORT == 2
    assert start({"port": 1}, PORT="").PORT == 1
    with pytest.raises(SystemExit, match=r"^environment variable LAB_ENABLED: must be yes or no"):
        start({}, LAB_ENABLED="maybe")


def test_a_broken_link_to_the_file_stops_the_start(tmp_path):
    (tmp_path / "settings.json").symlink_to(tmp_path / "missing")
    with pytest.raises(SystemExit, match=r"settings\.json: cannot be read"):
        nfvportal.environment.configuration.read_settings_file(tmp_path / "settings.json")


def test_documented_and_released_settings_are_known(start):
    released = json.loads((CHECKOUT / "tests/unit/compatibility/interfaces/9164936d.json").read_text())
    start(dict.fromkeys([*released["names"]["key of settings.json"], *map(str.lower, DESCRIBED)], ""))
    assert {name.lower() for name in PORTAL_ENVIRONMENT} == ENVIRONMENT_ONLY


def test_settings_of_a_disabled_app_are_ignored(start, monkeypatch):
    monkeypatch.setattr(registry(), "settings", {})
    assert not hasattr(start({"max_capture_bytes": 5}), "MAX_CAPTURE_BYTES")


def test_settings_of_a_removed_app_are_ignored(start, monkeypatch):
    content = {"diskwatch_interval_s": 0.5}
    with pytest.raises(SystemExit, match="diskwatch_interval_s: is not a known setting"):
        start(content)
    declared = {"DISKWATCH_INTERVAL_S": Setting(10.0, "interval")}
    with monkeypatch.context() as installed:
        installed.setitem(
            registry().apps, "diskwatch", SimpleNamespace(name="diskwatch", django_app="", settings=declared)
        )
        installed.setattr(registry(), "settings", declared)
        assert start(content).DISKWATCH_INTERVAL_S == 0.5
    assert not hasattr(start(content), "DISKWATCH_INTERVAL_S")


def test_health_check_targets_are_a_list_or_text(start):
    assert start({}).INTERNET_TARGETS == "1.1.1.1,8.8.8.8,9.9.9.9"
    assert start({"internet_targets": ["192.0.2.6", "10.0.0.1"]}).INTERNET_TARGETS == "192.0.2.6,10.0.0.1"
    assert (
        start({}, INTERNET_TARGETS=" 192.0.2.6; 10.0.0.1 192.0.2.6,").INTERNET_TARGETS == "192.0.2.6,10.0.0.1"
    )


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("ping.example", "'ping.example' must be the IPv4 address of a remote host"),
        ("192.0.2.6, fd00::1", "'fd00::1' must be the IPv4 address .* or a global IPv6 address"),
        ("2001:db8::1", "must have an IPv4 address too"),
        ([], "must be a list of 1 to 4 addresses"),
        (False, "must be a list of 1 to 4 addresses"),
        (",", "must be a list of 1 to 4 addresses"),
        ([f"192.0.2.{last}" for last in range(1, 6)], "must be a list of 1 to 4 addresses"),
    ],
)
def test_an_apps_check_of_its_setting_stops_the_start(start, value, message):
    with pytest.raises(SystemExit, match=f"line 2: internet_targets: {message}"):
        start({"internet_targets": value})
