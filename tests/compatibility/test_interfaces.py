"""The product still offers everything that each release in ``interfaces/`` offered."""

import json
from copy import deepcopy
from pkgutil import resolve_name

import pytest

from nfvportal import __version__
from tests.compatibility.comparison import breaks
from tests.compatibility.snapshot import CHECKOUT, SNAPSHOTS, interface_of

RELEASES = {path.stem: json.loads(path.read_text()) for path in sorted(SNAPSHOTS.glob("*.json"))}
# Three changes since a82d4e8 are intended. Two do not show in a snapshot: secrets are masked in responses, and the
# lab is off unless it is enabled. This is the third.
ACCEPTED = {
    "a82d4e8": [
        "GET /api/v1/wan/virtual-subnets/ response.results[].home: may be null now",
        "GET /api/v1/wan/virtual-subnets/{}/ response.home: may be null now",
    ]
}


@pytest.fixture(scope="module")
def today():
    return interface_of(CHECKOUT)


def test_supported_releases_have_snapshots():
    assert RELEASES.keys() >= {"a82d4e8", "8486d07"}


def test_version_differs_from_every_release():
    assert __version__ not in {offered["version"] for offered in RELEASES.values()}, (
        "raise nfvportal.__version__"
    )


def test_nothing_that_a_release_offered_is_missing(today):
    found = [
        f"since {release}: {message}"
        for release, offered in RELEASES.items()
        for message in breaks(offered, today)
        if message not in ACCEPTED.get(release, ())
    ]
    assert not found, "\n".join(["Incompatible changes; deprecate instead:", *found])


def test_documented_python_names_can_be_imported():
    missing = []
    for release, offered in RELEASES.items():
        for name in offered["python"]:
            try:
                resolve_name(name)
            except (ImportError, AttributeError) as error:
                missing.append(f"since {release}: {name}: {error}")
    assert not missing, "\n".join(missing)


SITES, SITE = "GET /api/v1/inventory/sites/", "GET /api/v1/inventory/sites/{}/"
NEW_SITE, ALARMS = "POST /api/v1/inventory/sites/", "GET /api/v1/alarms/"
REMOVED = object()


def changed(path, value):
    """Return the interface of 8486d07 with one entry set, or removed."""
    interface = parent = deepcopy(RELEASES["8486d07"])
    for key in path[:-1]:
        parent = parent[key]
    if value is not REMOVED:
        parent[path[-1]] = value
    elif isinstance(parent, list):
        parent.remove(path[-1])
    else:
        del parent[path[-1]]
    return interface


@pytest.mark.parametrize(
    ("path", "value", "message"),
    [
        (("operations", SITES), REMOVED, f"{SITES}: removed"),
        (("operations", ALARMS, "parameters", "about"), REMOVED, f"{ALARMS} parameter about: removed"),
        (("operations", ALARMS, "parameters", "about", "is_required"), True, f"{ALARMS} parameter about: required now"),
        (("operations", ALARMS, "parameters", "state", "enum", "open"), REMOVED,
         f"{ALARMS} parameter state: value 'open' removed"),
        (("operations", NEW_SITE, "responses", "201"), REMOVED, f"{NEW_SITE} response 201: removed"),
        (("schemas", "Site", "properties", "name"), REMOVED, f"{SITES} response.results[].name: removed"),
        (("schemas", "Site", "properties", "id", "type"), "string",
         f"{SITE} response.id: type changed from integer to string"),
        (("schemas", "Site", "properties", "name", "nullable"), True, f"{SITE} response.name: may be null now"),
        (("schemas", "Site", "required", "name"), REMOVED, f"{SITE} response.name: may be absent now"),
        (("schemas", "SiteRequest", "properties", "title"), REMOVED, f"{NEW_SITE} request.title: removed"),
        (("schemas", "SiteRequest", "required"), ["name", "city"], f"{NEW_SITE} request.city: required now"),
        (("schemas", "JobStateEnum", "enum", "queued"), REMOVED,
         "GET /api/v1/jobs/{}/ response.state: value 'queued' removed"),
        (("commands", "manage.py chain plan"), REMOVED, "command `manage.py chain plan`: removed"),
        (("commands", "manage.py up", "--check"), REMOVED, "command `manage.py up` --check: removed"),
        (("commands", "manage.py up", "--port", "is_required"), True, "command `manage.py up` --port: required now"),
        (("commands", "manage.py up", "--check", "takes_value"), True,
         "command `manage.py up` --check: takes a value now"),
        (("names", "environment variable", "PORT"), REMOVED, "environment variable PORT: removed"),
    ],
)  # fmt: skip
def test_comparison_names_what_broke(path, value, message):
    assert message in breaks(RELEASES["8486d07"], changed(path, value))


@pytest.mark.parametrize(
    "path",
    [
        ("operations", SITES),
        ("operations", ALARMS, "parameters", "about"),
        ("schemas", "Site", "properties", "title"),
        ("schemas", "JobStateEnum", "enum", "queued"),
        ("commands", "manage.py up", "--check"),
        ("names", "live topic", "wan"),
    ],
)
def test_comparison_accepts_additions(path):
    assert breaks(changed(path, REMOVED), RELEASES["8486d07"]) == []
