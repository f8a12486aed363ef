"""Seals the secrets in the arguments of rules, which were stored in plain text."""

from django.apps.registry import Apps
from django.db import migrations
from django.db.backends.base.schema import BaseDatabaseSchemaEditor

from nfvportal.portal.accounts.fields import SettingsField


def secrets_seal(apps: Apps, schema_editor: BaseDatabaseSchemaEditor) -> None:
    rows = apps.get_model("automation", "Rule").objects
    for column in ("arguments",):
        with_secrets = rows.filter(**{f"{column}__iregex": "key|secret|token|password"})
        for pk, value in with_secrets.values_list("pk", column).iterator():
            rows.filter(pk=pk).update(**{column: value})


class Migration(migrations.Migration):
    dependencies = [("automation", "0001_initial")]
    operations = [
        migrations.AlterField("rule", "arguments", SettingsField(blank=True, default=dict)),
        migrations.RunPython(secrets_seal),
    ]
