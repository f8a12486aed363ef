"""Entries of before secrets were left out hold keys of VPNs and probes in plain text: only the word stays."""

from django.db import migrations

from nfvportal.portal.accounts.migrations._secrets import without_secrets


def secrets_remove(apps, schema_editor):
    entries = apps.get_model("audit", "AuditEntry").objects
    schema_editor.execute("ALTER TABLE audit_auditentry DISABLE TRIGGER audit_append_only")
    for entry in entries.order_by("id").only("before", "after").iterator(chunk_size=500):
        before, after = without_secrets(entry.before), without_secrets(entry.after)
        if (before, after) != (entry.before, entry.after):
            entries.filter(pk=entry.pk).update(before=before, after=after)
    schema_editor.execute("ALTER TABLE audit_auditentry ENABLE TRIGGER audit_append_only")


class Migration(migrations.Migration):
    dependencies = [("audit", "0002_append_only")]
    operations = [migrations.RunPython(secrets_remove, migrations.RunPython.noop)]
