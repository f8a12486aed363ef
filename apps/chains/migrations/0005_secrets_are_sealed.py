"""Chains, their versions and plans held the keys of VPNs in plain text, and so did every backup."""

from django.apps.registry import Apps
from django.db import migrations
from django.db.backends.base.schema import BaseDatabaseSchemaEditor

from nfvportal.portal.accounts.migrations._secrets import with_sealed_secrets


def secrets_seal(apps: Apps, schema_editor: BaseDatabaseSchemaEditor) -> None:
    for name, column in (("Chain", "definition"), ("ChainRevision", "definition"), ("Plan", "inputs")):
        rows = apps.get_model("chains", name).objects
        for pk, value in rows.order_by("pk").values_list("pk", column).iterator(chunk_size=500):
            sealed = with_sealed_secrets(value)
            if sealed != value:
                rows.filter(pk=pk).update(**{column: sealed})


class Migration(migrations.Migration):
    dependencies = [("chains", "0004_deployments_know_their_devices")]
    operations = [migrations.RunPython(secrets_seal, migrations.RunPython.noop)]
