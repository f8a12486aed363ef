"""Seals the secrets in the inputs of actions, which were stored in plain text."""

from django.apps.registry import Apps
from django.db import migrations
from django.db.backends.base.schema import BaseDatabaseSchemaEditor

from nfvportal.portal.accounts.fields import SettingsField


def secrets_seal(apps: Apps, schema_editor: BaseDatabaseSchemaEditor) -> None:
    rows = apps.get_model("interfaces", "ActionRun").objects
    for column in ("input", "undo_input"):
        with_secrets = rows.filter(**{f"{column}__iregex": "key|secret|token|password"})
        for pk, value in with_secrets.values_list("pk", column).iterator():
            rows.filter(pk=pk).update(**{column: value})


class Migration(migrations.Migration):
    dependencies = [("interfaces", "0001_initial")]
    operations = [
        migrations.AlterField("actionrun", "input", SettingsField(default=dict)),
        migrations.AlterField("actionrun", "undo_input", SettingsField(blank=True, null=True)),
        migrations.RunPython(secrets_seal),
    ]
