"""Enters existing standby gateways in the inventory, so that they inherit their gateways' roles."""

from django.db import migrations


def record(apps, schema_editor):
    devices, marks = (apps.get_model("inventory", name).objects for name in ("Device", "DeviceMark"))
    for row in apps.get_model("wan", "Standby").objects.exclude(device=None):
        reports = (row.told.get(str(pk), {}) for pk in (row.gateway_id, row.device_id))
        first_s, second_s = (each["at_s"] if each.get("is_active") else 0 for each in reports)
        devices.filter(pk=row.device_id).update(standby_for=row.gateway_id, has_taken_over=second_s > first_s)
        marks.create(device_id=row.gateway_id)
        marks.create(device_id=row.device_id)


class Migration(migrations.Migration):
    dependencies = [("wan", "0028_connection_helpers"), ("inventory", "0017_standby")]
    operations = [migrations.RunPython(record, migrations.RunPython.noop)]
