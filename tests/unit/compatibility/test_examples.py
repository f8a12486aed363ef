"""The examples of the last release, unchanged from git history, work with today's code.

Today's examples use only documented names.
"""

import asyncio
import json
import os
import re
import socket
import subprocess
import tomllib
from pkgutil import resolve_name

import pytest

from apps.chains.seeds import catalogue_seed
from apps.cluster.agent.raft.node import RaftNode
from nfvportal.portal.config.bundle import bundle_read, files_in
from nfvportal.portal.config.services import config_apply, config_export
from tests import CHECKOUT
from tests.support.nf_packages import Environment
from tests.system.upgrades.installation import Installation
from tests.unit.compatibility.documented_names import exported_names, imported_names, listed_names
from tests.unit.compatibility.history import has_release, release_extract
from tests.unit.compatibility.snapshot import SNAPSHOTS

MANUAL = (CHECKOUT / "docs/plugins.md").read_text().partition("### What an app may import and extend")[2]


def packages_in(examples):
    return [path.parent for path in examples.glob("*/pyproject.toml")]


@pytest.fixture(scope="module", params=["9164936d"])
def release(request):
    return request.param


@pytest.fixture(scope="module")
def examples(release, tmp_path_factory):
    """The release's ``examples/``. Each package has the metadata that pip would write, next to its code."""
    if not has_release(release):
        pytest.skip(f"git history does not hold {release}: this needs a full clone")
    tree = tmp_path_factory.mktemp("examples")
    release_extract(release, tree, "examples")
    for folder in packages_in(tree / "examples"):
        project = tomllib.loads((folder / "pyproject.toml").read_text())["project"]
        info = folder / f"nfvportal_{folder.name}-{project['version']}.dist-info"
        info.mkdir()
        (info / "METADATA").write_text(f"Name: {project['name']}\nVersion: {project['version']}\n")
        ((group, points),) = project["entry-points"].items()
        (info / "entry_points.txt").write_text("\n".join([f"[{group}]", *map(" = ".join, points.items())]))
    return tree / "examples"


@pytest.fixture(scope="module")
def python(examples, tmp_path_factory):
    """A Python that has today's code and the old packages."""
    environment = Environment(tmp_path_factory.mktemp("venv"))
    # Read before checkout.pth, in case a developer has installed today's examples.
    (environment.packages / "_examples.pth").write_text("\n".join(map(str, packages_in(examples))))
    return environment.python


def run(python, *arguments, **settings):
    done = subprocess.run(
        [python, *arguments],
        cwd=python.parent,
        env=os.environ | settings,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.slow
def test_diskwatch_works(examples, python, tmp_path):
    # The test server's default template has today's tables, so only the app's own migration runs.
    installation = Installation(tmp_path, template="template1")
    settings = installation.environment | {
        "NFV_APPS": "diskwatch",
        "DJANGO_SETTINGS_MODULE": "nfvportal.settings",
    }
    settings["NFV_STATE_DIR"] = os.environ["NFV_STATE_DIR"]
    try:
        used = run(python, CHECKOUT / "tests/unit/compatibility/use_diskwatch.py", **settings)
    finally:
        installation.drop()
    assert used.startswith(str(examples))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "params", "views"),
    [
        ("block_list", {"store": "a/b"}, {"a/b": {"blocklist/0.0.0.0/0": ""}}),
        (
            "link_guard",
            {"link": "fiber"},
            {"wan.link_state": {"links": [{"state": "down", "is_drained": False}]}},
        ),
    ],
)
def test_an_nf_passes_its_check_and_blocks_some_packets(python, name, params, views):
    options = ["--params", json.dumps(params), "--views", json.dumps(views), "--packets", "300", "--json"]
    report = json.loads(run(python, "-m", "nfvportal", "nf", "check", name, *options))
    assert report["problems"] == []
    assert 0 < report["counters"]["blocked_packets"] < 300


@pytest.mark.slow
def test_the_dns_filter_passes_its_check(python):
    options = ["--params", '{"domains": ["ads.example"]}', "--packets", "300", "--json"]
    assert json.loads(run(python, "-m", "nfvportal", "nf", "check", "dns_filter", *options))["problems"] == []


@pytest.mark.slow
async def test_the_editor_of_block_list_changes_a_store(python, tmp_path):
    def edit(*arguments):
        return run(python, "-m", "nfvportal_block_list", tmp_path / "editor.json", *arguments)

    with socket.socket(type=socket.SOCK_DGRAM) as free:
        free.bind(("127.0.0.1", 0))
        name, key = f"127.0.0.1:{free.getsockname()[1]}", os.urandom(32)
    (tmp_path / "editor.json").write_text(
        json.dumps({"backend": "raft", "endpoints": [name], "key": key.hex()})
    )
    node = RaftNode(name, tmp_path / "map", key, (name,))
    try:
        await asyncio.to_thread(edit, "add", "203.0.113.0/24", "--reason", "scanner", "--ttl", "3600")
        assert await asyncio.to_thread(edit, "list") == "203.0.113.0/24 scanner\n"
        await asyncio.to_thread(edit, "remove", "203.0.113.0/24")
        assert node.server.map.values == {}
    finally:
        node.close()


@pytest.mark.slow
@pytest.mark.django_db
def test_the_configuration_files_apply(examples, monkeypatch):
    """The transaction never commits, so nothing polls the addresses in these files."""
    monkeypatch.setenv("NOC_MAIL", "mailtos://noc:password@mail.example.net?to=noc@example.net")
    catalogue_seed()

    def bundle():
        return bundle_read(list(files_in(examples / "config")), reads_host=True)

    config_apply(bundle(), actor="ci")
    exported = config_export()
    for section, entries in bundle().sections.items():
        assert len(exported[section]) == len(entries), section
    assert config_apply(bundle(), actor="ci").changes == []


def test_the_manual_lists_names_that_exist():
    listed = listed_names(MANUAL)
    assert {name for name in exported_names(CHECKOUT) if name.startswith("nfvportal.plugins:")} <= listed
    for name in listed:
        resolve_name(name)


@pytest.mark.parametrize(
    "package", sorted(CHECKOUT.glob("examples/*/pyproject.toml")), ids=lambda path: path.parent.name
)
def test_an_example_uses_only_what_the_manual_lists(package):
    imported = imported_names(package.parent)
    assert imported
    assert imported - listed_names(MANUAL) == set(), "list these in docs/plugins.md, or do not import them"
    for template in package.parent.rglob("*.html"):
        for name in re.findall(r"""{% (?:extends|include|block|load) ["']?([\w./]+)""", template.read_text()):
            assert f"`{name}`" in MANUAL, f"{template.name} uses {name}"


def test_the_snapshot_guards_what_the_examples_import(release, examples):
    guarded = json.loads((SNAPSHOTS / f"{release}.json").read_text())["signatures"].keys()
    assert "nfvportal.plugins:AgentRole" in imported_names(examples) <= guarded
