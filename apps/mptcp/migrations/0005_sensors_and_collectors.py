"""What sensors and collectors look at gets tables of its own; before, only the devices' specs said it."""

from typing import Any

import django.db.models.deletion
from django.apps.registry import Apps
from django.db import migrations, models
from django.db.backends.base.schema import BaseDatabaseSchemaEditor


def specs_to_rows(apps: Apps, schema_editor: BaseDatabaseSchemaEditor) -> None:
    """Keep what people chose; devices number their exporters anew."""
    states = apps.get_model("inventory", "DesiredState").objects
    sensor, collector = apps.get_model("mptcp", "Sensor"), apps.get_model("mptcp", "Collector")
    for state in states.filter(role="mptcp.sensor", spec__has_key="interface"):
        fields = {name: state.spec[name] for name in ("interface", "sampling_ratio")}
        sensor.objects.create(device_id=state.device_id, **fields)
    for state in states.filter(role="mptcp.sensor", spec={}):  # stopped by a user: it must stay off
        sensor.objects.create(device_id=state.device_id, interface="", sampling_ratio=0.01)
    for state in states.filter(role="mptcp.collector", spec__has_key="exporters"):
        fields = {name: state.spec[name] for name in ("sflow_port", "ipfix_port", "datagram_rate_max")}
        exporters: list[dict[str, Any]] = [
            {"address": one["address"], "observer": number}
            for number, one in enumerate(state.spec["exporters"], 2)
        ]
        collector.objects.create(device_id=state.device_id, exporters=exporters, **fields)


class Migration(migrations.Migration):
    dependencies = [("inventory", "0003_roles_help"), ("mptcp", "0004_alarms_in_one_place")]
    run_before = [("inventory", "0004_desired_states")]  # which encrypts the specs

    operations = [
        migrations.CreateModel(
            name="Collector",
            fields=[
                (
                    "device",
                    models.OneToOneField(
                        on_delete=django.db.models.deletion.CASCADE,
                        primary_key=True,
                        related_name="collector",
                        serialize=False,
                        to="inventory.device",
                    ),
                ),
                ("exporters", models.JSONField()),
                ("sflow_port", models.PositiveIntegerField(null=True)),
                ("ipfix_port", models.PositiveIntegerField(null=True)),
                ("datagram_rate_max", models.PositiveIntegerField()),
            ],
        ),
        migrations.CreateModel(
            name="Sensor",
            fields=[
                (
                    "device",
                    models.OneToOneField(
                        on_delete=django.db.models.deletion.CASCADE,
                        primary_key=True,
                        related_name="sensor",
                        serialize=False,
                        to="inventory.device",
                    ),
                ),
                ("interface", models.CharField(blank=True, default="", max_length=64)),
                ("sampling_ratio", models.FloatField()),
            ],
        ),
        migrations.RunPython(specs_to_rows, migrations.RunPython.noop),
    ]
