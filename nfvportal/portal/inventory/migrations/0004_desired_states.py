"""Desired states become encrypted and computed. Stored ones stay in force until they are first recomputed."""

import json

import django.db.models.functions.datetime
from django.db import migrations, models

import nfvportal.portal.accounts.fields


def specs_encrypt(apps, schema_editor):
    """Copy each spec into the encrypted column, and mark its device for recomputation."""
    states, mark = (
        apps.get_model("inventory", "DesiredState").objects,
        apps.get_model("inventory", "DeviceMark"),
    )
    rows = list(states.order_by("pk"))
    for row in rows:
        row.spec = row.plain_spec or None  # an empty spec meant "stopped"
        row.size_bytes = len(json.dumps(row.spec, separators=(",", ":"))) if row.spec else 0
    states.bulk_update(rows, ["spec", "size_bytes"], batch_size=500)
    mark.objects.bulk_create(mark(device_id=pk) for pk in {row.device_id for row in rows})


class Migration(migrations.Migration):
    dependencies = [
        ("inventory", "0003_roles_help"),
    ]

    operations = [
        migrations.CreateModel(
            name="DeviceMark",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("device_id", models.BigIntegerField(db_index=True)),
                ("created_at", models.DateTimeField(db_default=django.db.models.functions.datetime.Now())),
            ],
        ),
        migrations.AddField(
            model_name="desiredstate",
            name="problem",
            field=models.CharField(blank=True, default="", max_length=1000),
        ),
        migrations.AddField(
            model_name="desiredstate",
            name="size_bytes",
            field=models.PositiveIntegerField(default=0),
        ),
        migrations.AddField(
            model_name="device",
            name="agent_name",
            field=models.CharField(blank=True, default="", editable=False, max_length=64),
        ),
        migrations.AddField(
            model_name="device",
            name="clock_offset_s",
            field=models.FloatField(default=0, editable=False, help_text="portal's clock minus the device's"),
        ),
        migrations.RenameField(model_name="desiredstate", old_name="spec", new_name="plain_spec"),
        migrations.AddField(
            model_name="desiredstate",
            name="spec",
            field=nfvportal.portal.accounts.fields.SealedJSONField(blank=True, null=True),
        ),
        migrations.RunPython(specs_encrypt, migrations.RunPython.noop),
        migrations.RemoveField(model_name="desiredstate", name="plain_spec"),
    ]
