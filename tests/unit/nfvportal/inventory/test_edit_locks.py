"""A long change, such as a file, does not hold up the reports of the devices that it has edited."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from django.db import connection, transaction

from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.inventory.models import Device, Site
from tests.support.configuration import apply
from tests.support.waiting import wait_until


@pytest.mark.django_db(transaction=True)
def test_rows_can_refer_to_a_device_whose_edit_is_not_committed():
    Device.objects.create(name="box", site=Site.objects.create(name="shop"), kind="gateway")
    with transaction.atomic(), closing(connection.copy()) as worker, worker.cursor() as cursor:
        assert apply({"devices": [{"name": "box", "roles": ["wan.gateway"]}]})
        # The lock that the check of a foreign key takes.
        cursor.execute("SELECT name FROM inventory_device FOR KEY SHARE SKIP LOCKED")
        assert cursor.fetchall() == [("box",)]


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
def test_a_file_that_loses_a_deadlock_is_applied_again():
    Site.objects.bulk_create(Site(name=name) for name in "abc")
    document = {"version": 1, "sites": [{"name": name, "title": "new"} for name in "abc"]}
    lock = "SELECT 1 FROM inventory_site WHERE name = %s FOR UPDATE"

    def waiting_count():
        with connection.cursor() as cursor:
            cursor.execute(
                "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
            )
            return cursor.fetchone()[0]

    def apply_file():
        with closing(connection):
            return config_apply(document, actor="test")

    with (
        ThreadPoolExecutor() as pool,
        closing(connection.copy()) as worker,
        closing(connection.copy()) as gate,
    ):
        working, holding = worker.cursor().cursor, gate.cursor()
        working.execute(f"BEGIN; SET LOCAL deadlock_timeout = '1h'; {lock}", ["c"])
        holding.execute(f"BEGIN; {lock}", ["b"])
        applied = pool.submit(apply_file)
        wait_until(lambda: waiting_count() == 1, "the file holds a, and waits for b")
        pool.submit(working.execute, f"{lock}; COMMIT", ["a"])
        wait_until(lambda: waiting_count() == 2, "the worker waits for a")
        holding.execute("COMMIT")
        assert len(applied.result().changes) == 3
    assert Site.objects.filter(title="new").count() == ChangeRecord.objects.count() == 3
