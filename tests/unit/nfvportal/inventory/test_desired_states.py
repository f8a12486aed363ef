"""Desired states: whatever happens in whatever order, a device ends with what the database says, others untouched."""

import threading
from contextlib import suppress
from random import Random
from typing import Any

import pytest
from cryptography.fernet import Fernet
from django.core.cache import cache
from django.db import connection, transaction

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import AgentRole
from nfvportal.portal.fleet import tasks
from nfvportal.portal.fleet.sessions import devices_online
from nfvportal.portal.fleet.southbound.session import GoOnline
from nfvportal.portal.inventory import desired_states
from nfvportal.portal.inventory.answers import answers_of
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.desired_states import (
    desired_frames,
    desired_state_applied,
    device_reconcile,
    devices_mark,
    devices_reconcile,
    marked_reconcile,
)
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceMark, Site
from nfvportal.portal.inventory.services import entity_delete, entity_save
from nfvportal.server import prepare
from tests.support.examples import examples

pytestmark = pytest.mark.django_db
ROLE_NAMES = ("test.one", "test.two")


def one_spec(device: Device) -> dict[str, Any] | None:
    """Say the device's note; an empty one asks for nothing, "odd" is incomplete, "broken" a fault of ours."""
    if device.note == "odd":
        raise InvalidInputError("note", "must not be odd")
    if device.note == "broken":
        raise KeyError("no such thing")
    return {"note": device.note, 5: (1, 2)} if device.note else None


def two_spec(device: Device) -> dict[str, Any]:
    """Say who else has the role: what one device shall do depends on others."""
    others = Device.objects.filter(roles__contains=["test.two"]).exclude(pk=device.pk)
    return {"others": sorted(others.values_list("pk", flat=True))}


@pytest.fixture(autouse=True)
def _tables(monkeypatch: pytest.MonkeyPatch) -> None:
    for role, function in zip(ROLE_NAMES, ("one_spec", "two_spec"), strict=True):
        monkeypatch.setitem(SPECS, role, AgentRole("nowhere:Nothing", f"{__name__}:{function}"))


def make(name: str, roles: list[str], note: str = "a") -> Device:
    """Return a device as an operator enters it."""
    site, _ = Site.objects.get_or_create(name="hq")
    return entity_save(entity=Device(name=name, site=site, kind="host", roles=roles, note=note), actor=None)


def spec_of(device: Device, role: str = "test.one") -> Any:
    """Return what is stored."""
    return DesiredState.objects.get(device=device, role=role).spec


def test_after_a_lost_key_specs_are_computed_again_or_left_on_the_device(settings, admin_client):
    good, bad = make("a", ["test.one"]), make("b", ["test.one"])
    marked_reconcile()
    Device.objects.filter(pk=bad.pk).update(note="odd")
    sessions = [(good.pk, {}), (bad.pk, {})]
    keys, settings.FIELD_KEYS = settings.FIELD_KEYS, [Fernet.generate_key().decode()]
    assert desired_frames(sessions) == [[], []]

    assert devices_reconcile() == 2
    spec = {"note": "a", "5": [1, 2]}
    assert desired_frames(sessions) == [[("test.one", 2, spec)], []]
    assert "must not be odd" in admin_client.get(bad.get_absolute_url()).text

    settings.FIELD_KEYS = keys
    assert spec_of(bad) == spec


def test_a_change_is_computed_once_and_only_for_whom_it_concerns() -> None:
    device, other = make("a", ["test.one"]), make("b", ["test.one"], "b")
    assert marked_reconcile() == 2
    assert not DeviceMark.objects.exists()
    assert spec_of(device) == {"note": "a", "5": [1, 2]}
    assert marked_reconcile() == 0
    assert not device_reconcile(device.pk), "the same spec is no change, however JSON writes it"
    device.note = "c"
    entity_save(entity=device, actor=None)
    marked_reconcile()
    revisions = dict(DesiredState.objects.values_list("device__name", "revision"))
    assert revisions == {"a": 2, "b": 1}
    assert spec_of(other)["note"] == "b"


def test_a_large_portal_starts_first_and_then_computes_every_device(monkeypatch) -> None:
    devices = [make(name, ["test.one"]) for name in "abc"]
    marked_reconcile()
    Device.objects.update(note="new")
    monkeypatch.setattr(prepare, "COMPUTED_BEFORE_START", 2)
    monkeypatch.setattr(tasks, "DEVICES_PER_RUN", 1)
    monkeypatch.setattr(tasks, "SHARES_AFTER_START", 2)
    cache.delete(tasks.ADMITTING)
    prepare.reconcile(is_portal_down=True)
    assert "new" not in {spec_of(device)["note"] for device in devices}
    assert [tasks.reconcile_all() for _ in range(3)] == [2, 2, 1]
    assert {spec_of(device)["note"] for device in devices} == {"new"}
    assert not DeviceMark.objects.exists(), "a marked device would be shown as applying"


def test_secrets_are_sealed_at_rest() -> None:
    device = make("a", ["test.one"], "a secret")
    marked_reconcile()
    with connection.cursor() as cursor:
        cursor.execute("SELECT spec FROM inventory_desiredstate")
        assert "secret" not in cursor.fetchone()[0]
    assert spec_of(device)["note"] == "a secret"


@pytest.mark.parametrize(("note", "words"), [("odd", "note: must not be odd"), ("broken", "KeyError")])
def test_what_cannot_be_computed_leaves_the_spec_before_and_others_alone(note: str, words: str) -> None:
    device, other = make("a", ["test.one", "test.two"]), make("b", ["test.one"])
    marked_reconcile()
    for row in (device, other):
        row.note = note if row == device else "new"
        entity_save(entity=row, actor=None)
    marked_reconcile()
    assert spec_of(device)["note"] == "a"
    assert spec_of(other)["note"] == "new"
    (answer,) = answers_of([device.pk], ["test.one"])
    assert answer.word == "incomplete"
    assert words in answer.reason
    device.note = "a"
    entity_save(entity=device, actor=None)
    marked_reconcile()
    assert (DesiredState.objects.get(device=device, role="test.one").problem, spec_of(device)["note"]) == (
        "",
        "a",
    )


def test_a_spec_beyond_the_limit_is_refused_where_it_is_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(desired_states, "MAX_SPEC_BYTES", 40)
    device = make("a", ["test.one"], "x" * 50)
    marked_reconcile()
    (answer,) = answers_of([device.pk])
    assert (answer.word, answer.revision) == ("incomplete", 0)
    assert "the limit is 40" in answer.reason
    assert desired_frames([(device.pk, {})]) == [[]]


@pytest.mark.django_db(transaction=True)
def test_a_broker_that_is_away_and_a_worker_that_dies_leave_the_mark(monkeypatch: pytest.MonkeyPatch) -> None:
    def away(*_: Any, **__: Any) -> None:
        raise OSError("no broker")

    monkeypatch.setattr(desired_states.app, "send_task", away)
    device = make("a", ["test.one"])
    assert DeviceMark.objects.filter(device_id=device.pk).exists()
    monkeypatch.setattr(desired_states, "_states_write", away)
    assert marked_reconcile() == 0
    assert DeviceMark.objects.filter(device_id=device.pk).exists()
    monkeypatch.undo()
    monkeypatch.setitem(SPECS, "test.one", AgentRole("nowhere:Nothing", f"{__name__}:one_spec"))
    assert marked_reconcile() == 1
    assert spec_of(device)["note"] == "a"


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
def test_a_change_that_commits_while_others_compute_is_not_lost() -> None:
    device = make("a", ["test.one"])
    stop = threading.Event()

    def work() -> None:
        while not stop.is_set():
            marked_reconcile()
        connection.close()

    workers = [threading.Thread(target=work) for _ in range(3)]
    for worker in workers:
        worker.start()
    try:
        for number in range(60):
            with transaction.atomic():
                Device.objects.filter(pk=device.pk).update(note=str(number))
                devices_mark([device.pk])
    finally:
        stop.set()
        for worker in workers:
            worker.join()
    marked_reconcile()
    assert spec_of(device)["note"] == "59"


class Agent:
    """A dumb agent: keeps what it hears, across connections, and says so."""

    def __init__(self) -> None:
        self.held: dict[str, Any] = {}
        self.known: dict[str, int] = {}

    def connect(self, device: Device) -> None:
        """Say hello, and forget nothing."""
        self.known = {}
        hello = GoOnline("1", "boot", {}, device.name, tuple(sorted(self.held)))
        devices_online([(device.pk, "s", hello)])

    def listen(self, device: Device) -> None:
        """Take what the portal has for it, and answer."""
        for role, revision, spec in desired_frames([(device.pk, self.known)])[0]:
            self.known[role] = revision
            self.held[role] = spec
            if spec is None:
                del self.held[role]
            desired_state_applied(device_id=device.pk, role=role, revision=revision, ok=True, error=None)


def wanted(device: Device) -> dict[str, Any]:
    """Return what the database says now, the dumb way."""
    specs = {
        "test.one": {"note": device.note, "5": [1, 2]} if device.note else None,
        "test.two": two_spec(device),
    }
    return {role: specs[role] for role in device.roles if specs[role] is not None}


@pytest.mark.parametrize("seed", range(examples(25)))
@pytest.mark.long(unless=["0"])
def test_any_history_ends_with_what_the_database_says(seed: int) -> None:
    """Rows change in any order, computations and connections come when they like, devices go and come back."""
    rng = Random(seed)
    agents = {name: Agent() for name in ("a", "b", "c")}
    devices: dict[str, Device] = {}
    for step in range(40):
        name = rng.choice(sorted(agents))
        device = devices.get(name)
        if device is None:
            roles = rng.sample(ROLE_NAMES, rng.randrange(3))
            devices[name] = make(f"{name}{step}", roles, rng.choice(["", "x", "y"]))
            continue
        act = rng.choice(
            ("note", "roles", "rename", "delete", "compute", "compute", "connect", "listen", "listen")
        )
        if act == "delete":
            with suppress(InvalidInputError):  # it still has something to undo
                entity_delete(entity=device, actor=None)
                del devices[
                    name
                ]  # its agent may hold what was taken away while it was gone; it comes back as another
        elif act == "compute":
            marked_reconcile([device.pk])
        elif act == "connect":
            agents[name].connect(device)
        elif act == "listen":
            agents[name].listen(device)
        else:
            device.refresh_from_db()
            changes = {"note": rng.choice(["", "x", "y"]), "roles": rng.sample(ROLE_NAMES, rng.randrange(3))}
            setattr(device, "name" if act == "rename" else act, changes.get(act, f"{name}{step}"))
            entity_save(entity=device, actor=None)
    for name, device in devices.items():
        agents[name].connect(device)
    devices_reconcile()
    for name, device in devices.items():
        device.refresh_from_db()
        agents[name].listen(device)
        assert agents[name].held == wanted(device), (seed, name)
        assert all(answer.is_applied for answer in answers_of([device.pk])), (seed, name)


@pytest.mark.parametrize(("boot_id", "word"), [("boot", "applied"), ("another", "waiting")])
def test_a_restarted_agent_has_applied_nothing_until_it_says_so(boot_id, word):
    device, agent = make("a", ["test.one"]), Agent()
    marked_reconcile()
    agent.connect(device)
    marked_reconcile()
    agent.listen(device)
    devices_online([(device.pk, "t", GoOnline("1", boot_id, {}, device.name, ("test.one",)))])
    marked_reconcile()
    assert [each.word for each in answers_of([device.pk])] == [word]
    Agent().listen(device)
    assert [each.word for each in answers_of([device.pk])] == ["applied"]
