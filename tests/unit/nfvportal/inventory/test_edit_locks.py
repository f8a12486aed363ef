"""A long change, such as a file, does not hold up the reports of the devices that it has edited."""

from contextlib import closing

import pytest
from django.db import connection, transaction

from nfvportal.portal.inventory.models import Device, Site
from tests.support.configuration import apply


@pytest.mark.django_db(transaction=True)
def test_rows_can_refer_to_a_device_whose_edit_is_not_committed():
    Device.objects.create(name="box", site=Site.objects.create(name="shop"), kind="gateway")
    with transaction.atomic(), closing(connection.copy()) as worker, worker.cursor() as cursor:
        assert apply({"devices": [{"name": "box", "roles": ["wan.gateway"]}]})
        # The lock that the check of a foreign key takes.
        cursor.execute("SELECT name FROM inventory_device FOR KEY SHARE SKIP LOCKED")
        assert cursor.fetchall() == [("box",)]
