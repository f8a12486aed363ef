"""The wheel, as a user and as a plugin's author use it."""

import json
import os
import shutil
import sys
import zipfile
from contextlib import closing, contextmanager
from pathlib import Path

import psycopg2
import pytest

from nfvportal import __version__
from tests import CHECKOUT
from tests.support.form_pages import FormPage
from tests.system.package.installation import Installation, locked_versions, run, uv

CAPTURE = Path(__file__).with_name("split-2-subflows.pcap")
PLUGIN = {"NFV_APPS": "diskwatch", "DISKWATCH_INTERVAL_S": "0.5"}
PLUGIN_DATA = (
    "SELECT 1 FROM pg_tables WHERE tablename LIKE 'diskwatch%'",
    "SELECT 1 FROM django_migrations WHERE app = 'diskwatch'",
    "SELECT 1 FROM auth_permission WHERE codename = 'view_disk'",
    "SELECT 1 FROM alarms_alarm WHERE kind LIKE 'diskwatch.%'",
    "SELECT 1 FROM automation_rule WHERE action LIKE 'diskwatch.%'",
)


def files_in(folder):
    return {path for path in folder.rglob("*") if path.is_file() and path.suffix != ".pyc"}


def test_the_wheel_has_every_file_of_the_product_and_no_test(wheel):
    names = set(zipfile.ZipFile(wheel).namelist())
    assert wheel.name.startswith(f"nfvportal-{__version__}-")
    for folder, prefix in {
        "nfvportal": "",
        "apps": "",
        "templates": "nfvportal/",
        "static": "nfvportal/",
        "docs": "nfvportal/",
    }.items():
        sources = [path for path in files_in(CHECKOUT / folder) if "__pycache__" not in path.parts]
        assert {f"{prefix}{path.relative_to(CHECKOUT)}" for path in sources} <= names
    assert {name.split("/")[0] for name in names} == {
        "nfvportal",
        "apps",
        f"nfvportal-{__version__}.data",  # the command
        f"nfvportal-{__version__}.dist-info",
    }


def test_associate_reads_a_capture(installed):
    done = installed.command("associate", "--json", CAPTURE)
    assert done.returncode == 0, done.stderr
    assert [len(connection["subflows"]) for connection in json.loads(done.stdout)["connections"]] == [2]


@pytest.mark.long
def test_pip_installs_the_last_commit_from_a_git_url_without_node(tmp_path):
    installation = Installation(tmp_path)
    uv("venv", "--seed", "--python", sys.executable, tmp_path / "venv")
    for name in ("node", "npm"):  # they come first on the PATH, and fail
        (tmp_path / name).symlink_to(shutil.which("false"))
    pip = [
        installation.python,
        "-m",
        "pip",
        "install",
        "--no-compile",
        "--constraint",
        locked_versions(tmp_path),
    ]
    run(*pip, f"git+file://{CHECKOUT}", env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"})
    assert installation.command("associate", CAPTURE).returncode == 0
    assert list(tmp_path.glob("venv/lib/*/site-packages/nfvportal/static/vendor/*/plotly-basic.min.js"))


@pytest.mark.parametrize("command", [["bench", "wan"], ["paper"]])
@pytest.mark.long
def test_benchmarks_ask_for_a_checkout(installed, command):
    done = installed.command(*command)
    assert done.returncode == 1
    assert "needs a git checkout" in done.stderr


def test_an_installed_plugin_is_not_loaded_until_it_is_listed(installed):
    listing = json.loads(installed.command("apps", "--json").stdout)
    assert [app["name"] for app in listing["enabled"]] == [
        "nfvportal",
        "wan",
        "chains",
        "mptcp",
        "cluster",
        "slices",
    ]
    assert listing["disabled"] == ["diskwatch"]


@pytest.mark.long
def test_the_demo_passes_its_check_and_writes_nothing_into_the_package(installed):
    before = files_in(installed.home / "venv")
    done = installed.command("up", "--check")
    assert done.returncode == 0, done.stdout + done.stderr
    if "no lab is running" in done.stdout:
        pytest.skip("no lab: this machine forbids its namespaces")
    for step in ("failover", "chains", "MPTCP", "cluster"):
        assert f"\n  {step} " in done.stdout
    assert files_in(installed.home / "venv") == before


@pytest.mark.long
def test_the_example_plugin_works_and_keeps_its_data_until_it_is_purged(installed):
    with installed.portal(**PLUGIN) as operator:
        assert (
            operator.browser.request("GET", "/static/vendor/plotly.js-basic-dist-min/plotly-basic.min.js")[0]
            == 200
        )
        operator.post("inventory/sites/", {"name": "lyon", "title": "Lyon"})
        fields = {"name": "nas", "site": "lyon", "kind": "server", "roles": ["diskwatch.probe"]}
        device = operator.post("inventory/devices/", fields, status=201)
        operator.post("diskwatch/disks/", {"device": "nas", "path": "tmp"}, status=400)
        operator.post("diskwatch/disks/", {"device": "nas", "path": "/", "limit_percent": 0}, status=201)
        with agent_of(installed, operator, device):
            (alarm,) = operator.wait(lambda: operator.rows("alarms/"), "the alarm")
        assert (alarm["kind"], alarm["subject"]) == ("diskwatch.disk_full", "nas:/")
        run = operator.post("interfaces/actions/diskwatch.set_limit/", {"device": "nas", "limit_percent": 5})
        assert operator.post("interfaces/queries/diskwatch.usage/", {"device": "nas"})["limit_percent"] == 5
        operator.post(f"interfaces/runs/{run['id']}/undo/", {}, status=200)
        (disk,) = operator.rows("diskwatch/disks/")
        assert f"{disk['used_percent']} %" in operator.browser.request("GET", "/diskwatch/")[2].decode()
        page = operator.browser.request("GET", f"/devices/{device['id']}/")[2].decode()
        assert "Measures /" in page
        assert 'href="/diskwatch/"' in page
        assert "1 almost full" in operator.browser.request("GET", "/")[2].decode()
        assert "limit 0 %" in operator.browser.request("GET", "/search/?q=nas")[2].decode()
        disks = {"diskwatch.disks": [{"device": "nas", "path": "/", "limit_percent": 5}]}
        (change,) = operator.post("config/diff/", disks)["result"]["changes"]
        assert (change["name"], change["after"]) == ("nas:/", {"limit_percent": 5})
        FormPage(operator.browser, f"/config/objects/diskwatch.disks/{disk['id']}/").save(limit_percent="7 %")
        newest, *earlier = operator.rows("config/changes/?section=diskwatch.disks")
        assert (newest["records"][0]["after"], len(earlier)) == ({"limit_percent": 7}, 3)
        FormPage(operator.browser, f"/config/changes/{newest['id']}/revert/").confirm()
        assert operator.rows("diskwatch/disks/")[0]["limit_percent"] == 0
        window = add_rule_and_window(operator)

    with installed.portal(NFV_APPS="cluster") as operator:
        assert [
            operator.browser.request("GET", path)[0] for path in ("/diskwatch/", "/api/v1/diskwatch/disks/")
        ] == [
            404,
            404,
        ]
        assert operator.rows("alarms/") == []
        assert "is disabled" in operator.browser.request("GET", f"/devices/{device['id']}/")[2].decode()
        path = f"inventory/devices/{device['id']}/"
        rejection = purge(installed, "--yes").stderr
        assert "roles from the device nas" in rejection
        assert "alarm kinds from the maintenance window" in rejection
        operator.send("PATCH", path, {"roles": []}, etag=etag_of(operator, path), status=200)
        problem = operator.send("DELETE", path, etag=etag_of(operator, path), status=409)
        assert "diskwatch_disk" in problem["detail"]
        assert select(installed, "SELECT path FROM diskwatch_disk") == [("/",)]

        operator.send("DELETE", f"notifications/maintenance-windows/{window['id']}/", etag="*", status=204)
        assert_removal_leaves_no_data(installed, operator, device)


def add_rule_and_window(operator):
    rule = {
        "name": "raise-limit",
        "event": "inventory.device_offline",
        "action": "diskwatch.set_limit",
        "arguments": {"device": "nas", "limit_percent": 99},
    }
    operator.post("automation/rules/", rule, status=201)
    window = {
        "reason": "New disk",
        "kinds": ["diskwatch"],
        "starts_at": "2046-03-02T22:00:00Z",
        "ends_at": "2046-03-02T23:00:00Z",
    }
    return operator.post("notifications/maintenance-windows/", window, status=201)


def assert_removal_leaves_no_data(installed, operator, device):
    path = f"inventory/devices/{device['id']}/"
    assert all(select(installed, query) for query in PLUGIN_DATA)
    done = purge(installed, "--yes")
    assert done.returncode == 0, done.stderr
    assert [query for query in PLUGIN_DATA if select(installed, query)] == []
    with plugin_uninstalled(installed):
        done = installed.command("config", "export", NFV_STATE_DIR=str(installed.paths.state))
        assert (done.returncode, "nas" in done.stdout, "diskwatch" in done.stdout) == (0, True, False)
        for page in ("/", "/alarms/", "/audit/", "/automation/", f"/devices/{device['id']}/"):
            assert operator.browser.request("GET", page)[0] == 200, page
        operator.send("DELETE", path, etag=etag_of(operator, path), status=204)


def purge(installed, *options):
    state = str(installed.paths.state)
    return installed.command("purge", "diskwatch", *options, NFV_APPS="diskwatch", NFV_STATE_DIR=state)


def select(installed, query):
    with closing(psycopg2.connect(installed.paths.database_url)) as database, database.cursor() as cursor:
        cursor.execute(query)
        return cursor.fetchall()


@contextmanager
def plugin_uninstalled(installed):
    """Other tests share the environment, so the plugin is installed again afterwards."""
    uv("pip", "uninstall", "--python", installed.python, "nfvportal-diskwatch")
    try:
        yield
    finally:
        uv("pip", "install", "--python", installed.python, CHECKOUT / "examples/diskwatch")


def etag_of(operator, path):
    return operator.browser.request("GET", f"/api/v1/{path}")[1]["etag"]


def agent_of(installed, operator, device):
    """Run the portal's agent archive as a device does: by a Python that has no package installed."""
    home = installed.home
    (home / "agent.zip").write_bytes(operator.browser.request("GET", "/join/agent.zip")[2])
    (home / "token").write_text(operator.new_token(device["id"]))
    argv = [
        sys.executable, "-S", "-m", "nfvportal.agent", "--device", device["name"], "--token-file", home / "token",
        "--portal", operator.browser.base.replace("http", "ws", 1), "--state-dir", home / "agent",
    ]  # fmt: skip
    return installed.process("agent", argv, PYTHONPATH=str(home / "agent.zip"))
