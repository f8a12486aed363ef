"""Two change the same thing at once: what the other wrote stays, and nobody loses a change without being told."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from django.db import connection, transaction

from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.services import device_authenticate, device_token_rotate, entity_save
from nfvportal.portal.inventory.tables.csv_exchange import table_import
from tests.support.people import token_client
from tests.support.waiting import wait_until


@pytest.fixture
def devices(db: None) -> list[Device]:
    """Two hosts whose tokens are known."""
    site = Site.objects.create(name="hq")
    made = [Device.objects.create(name=name, site=site, kind="host") for name in ("a", "b")]
    for device in made:
        device_token_rotate(device=device, actor="ann")
    return made


def test_a_change_of_words_does_not_bring_an_old_token_back(devices: list[Device]) -> None:
    read_before = Device.objects.get(name="a")
    token = device_token_rotate(device=devices[0], actor="ann")
    read_before.note = "moved to the cellar"
    entity_save(entity=read_before, actor="bob")
    assert device_authenticate(token) == devices[0]
    assert Device.objects.get(name="a").note == "moved to the cellar"


def test_an_import_changes_only_what_its_columns_say(devices: list[Device], monkeypatch) -> None:
    """While the first batch is written, another user rotates the second device's token and gives it a role."""
    monkeypatch.setattr("nfvportal.portal.inventory.bulk.BATCH_SIZE", 1)
    tokens = []

    def meanwhile(done: int, total: int) -> None:
        if done == 1:
            tokens.append(device_token_rotate(device=devices[1], actor="ann"))
            Device.objects.filter(name="b").update(roles=["wan.host"])

    table_import(
        table="devices",
        text="name,site,kind\na,hq,server\nb,hq,server\n",
        actor="bob",
        is_dry_run=False,
        progress=meanwhile,
    )
    changed = Device.objects.get(name="b")
    assert (changed.kind, changed.roles) == ("server", ["wan.host"])
    assert device_authenticate(tokens[0]) == changed


@pytest.mark.django_db(transaction=True)
def test_of_two_who_change_the_same_version_the_second_is_told(devices: list[Device]) -> None:
    """The second asks while the first has not committed yet."""
    client = token_client("admin", can_write=True)
    url = f"/api/v1/inventory/devices/{devices[0].pk}/"
    tag = client.get(url).headers["ETag"]

    def second() -> Any:
        try:
            return client.patch(url, {"kind": "server"}, "application/json", headers={"If-Match": tag})
        finally:
            connection.close()

    with ThreadPoolExecutor(1) as pool:
        with transaction.atomic():
            devices[0].kind = "switch"
            entity_save(entity=devices[0], actor="ann")
            answer = pool.submit(second)
            wait_until(_somebody_waits, "the second change waits for the first")
        assert answer.result(30).status_code == 412
    assert Device.objects.get(name="a").kind == "switch"


def _somebody_waits() -> bool:
    with connection.cursor() as cursor:
        cursor.execute("SELECT count(*) FROM pg_locks WHERE NOT granted")
        return bool(cursor.fetchone()[0])
