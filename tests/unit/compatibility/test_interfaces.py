"""The product still offers everything that the release in ``interfaces/`` offered."""

import json
from dataclasses import make_dataclass
from pkgutil import resolve_name

import pytest

from nfvportal import __version__
from tests import CHECKOUT
from tests.unit.compatibility.comparison import breaks, signature_breaks
from tests.unit.compatibility.interface_probe import members_of, signature_of
from tests.unit.compatibility.snapshot import SNAPSHOTS, interface_of

RELEASES = {path.stem: json.loads(path.read_text()) for path in sorted(SNAPSHOTS.glob("*.json"))}
# What the last release had only for older programs, and its snapshot cannot mark as deprecated.
ACCEPTED = {
    "9164936d": [
        "live topic health: removed",
        "page /alarms/silences/{}/delete/: removed",
        "page /config/netbox/{}/delete/: removed",
        "page /sites/{}/timeline/: removed",
        "page /wan/gateways/{}/routing/change/: removed",
        *(
            f"POST /api/v1/cluster/clusters/{{}}/automatic/ request.repair: value '{value}' removed"
            for value in ("move the leader", "relay over members", "lead packets around")
        ),
    ]
}


@pytest.fixture(scope="module")
def today():
    names = {name for offered in RELEASES.values() for name in offered.get("signatures", ())}
    return interface_of(CHECKOUT, sorted(name for name in names if "." not in name.partition(":")[2]))


def test_the_last_release_has_a_snapshot():
    assert RELEASES.keys() == {"9164936d"}


def test_version_differs_from_every_release():
    assert __version__ not in {offered["version"] for offered in RELEASES.values()}, (
        "raise nfvportal.__version__"
    )


@pytest.mark.slow
def test_nothing_that_a_release_offered_is_missing(today):
    found = [
        f"since {release}: {message}"
        for release, offered in RELEASES.items()
        for message in breaks(offered, today)
        if message not in ACCEPTED.get(release, ())
    ]
    assert not found, "\n".join(["Incompatible changes:", *found])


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


def changed(path, value, release="9164936d"):
    """Return the interface of a release with one entry set, or removed."""
    interface = parent = dict(RELEASES[release])
    for key in path[:-1]:
        parent[key] = parent[key].copy()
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
    assert message in breaks(RELEASES["9164936d"], changed(path, value))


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
    assert breaks(changed(path, REMOVED), RELEASES["9164936d"]) == []


ALERT, DRAIN, STATE = "event chains.nf_alert", "action wan.drain_link", "query wan.link_state"
LINK = ("declarations", STATE, "output", "properties", "links", "items", "properties")


@pytest.mark.parametrize(
    ("path", "value", "message"),
    [
        (("declarations", ALERT), REMOVED, f"{ALERT}: removed"),
        (("declarations", ALERT, "data", "properties", "signature"), REMOVED, f"{ALERT} data.signature: removed"),
        (("declarations", ALERT, "data", "required", "signature"), REMOVED,
         f"{ALERT} data.signature: may be absent now"),
        (("declarations", DRAIN, "input", "properties", "reason"), REMOVED, f"{DRAIN} input.reason: removed"),
        (("declarations", DRAIN, "input", "required"), ["link", "reason"], f"{DRAIN} input.reason: required now"),
        ((*LINK, "is_drained", "type"), "string",
         f"{STATE} output.links[].is_drained: type changed from boolean to string"),
        ((*LINK, "state", "enum", "down"), REMOVED, f"{STATE} output.links[].state: value 'down' removed"),
        (("signatures", "nfvportal.sdk:Client.undo"), REMOVED, "nfvportal.sdk:Client.undo: removed"),
        (("signatures", "nfvportal.sdk.nf:NetworkFunction.params"), REMOVED,
         "nfvportal.sdk.nf:NetworkFunction.params: removed"),
        (("signatures", "nfvportal.portal.accounts.access:Role.VIEWER"), REMOVED,
         "nfvportal.portal.accounts.access:Role.VIEWER: removed"),
        (("signatures", "nfvportal.sdk:Store.get", "arguments"), [],
         "nfvportal.sdk:Store.get argument key: removed or renamed"),
        (("names", "block of base.html", "main"), REMOVED, "block of base.html main: removed"),
    ],
)  # fmt: skip
def test_comparison_names_the_contract_that_broke(path, value, message):
    assert breaks(RELEASES["9164936d"], changed(path, value, "9164936d")) == [message]


@pytest.mark.parametrize(
    "path",
    [
        ("declarations", ALERT),
        ("declarations", ALERT, "data", "properties", "signature"),
        ("declarations", DRAIN, "input", "properties", "reason"),
        ("signatures", "nfvportal.sdk:Client.undo"),
    ],
)
def test_comparison_accepts_additions_to_contracts(path):
    assert breaks(changed(path, REMOVED, "9164936d"), RELEASES["9164936d"]) == []


def probed(function):
    function.__module__ = "nfvportal.example"
    return signature_of(function)


async def put_later(key, value, ttl_s=1, *, if_version=0): ...


@pytest.mark.parametrize(
    ("new", "messages"),
    [
        (lambda key, value, ttl_s=2, wait_s=0, *, retries=0, if_version=0: None, []),
        (lambda key, value="", ttl_s=1, if_version=0: None, []),
        (lambda key, value, ttl=1, *, if_version=0: None, [" argument ttl_s: removed or renamed"]),
        (lambda key, value, ttl_s=1, **options: None, [" argument if_version: removed or renamed"]),
        (lambda key, /, value, ttl_s=1, *, if_version=0: None,
         [" argument key: removed or renamed", " argument key: required now"]),
        (lambda value, key, ttl_s=1, *, if_version=0: None,
         [" argument key: moved from position 1 to 2", " argument value: moved from position 2 to 1"]),
        (lambda key, value, wait_s=0, ttl_s=1, *, if_version=0: None, [" argument ttl_s: moved from position 3 to 4"]),
        (lambda key, value, *, ttl_s=1, if_version=0: None, [" argument ttl_s: keyword-only now"]),
        (lambda key, value, ttl_s, *, if_version=0: None, [" argument ttl_s: required now"]),
        (lambda key, value, ttl_s=1, *, if_version=0, owner: None, [" argument owner: required now"]),
        (put_later, [": is async now"]),
    ],
)  # fmt: skip
def test_comparison_of_signatures(new, messages):
    old = probed(lambda key, value, ttl_s=1, *, if_version=0: None)
    assert list(signature_breaks("", old, probed(new))) == messages


def test_names_that_a_call_cannot_use_may_change():
    old = probed(lambda name, /, *types, **data: None)
    assert list(signature_breaks("emit", old, probed(lambda event, /, *kinds, **values: None))) == []
    assert list(signature_breaks("emit", old, probed(lambda name, /, *types: None))) == [
        "emit argument data: removed or renamed"
    ]


def test_the_fields_of_a_dataclass_are_its_arguments():
    def constructor(*fields):
        cls = make_dataclass("Tile", fields)
        cls.__module__ = cls.__init__.__module__ = "nfvportal.example"
        return members_of(cls)[""]

    assert list(signature_breaks("Tile", constructor("state"), constructor("state", "text"))) == [
        "Tile argument text: required now"
    ]
