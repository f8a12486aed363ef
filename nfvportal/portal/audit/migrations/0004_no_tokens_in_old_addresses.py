"""Earlier entries name recipients and webhooks by their whole URL, whose user, path or query may be a token."""

import re

from django.db import migrations
from django.db.models import Q


def origin_of(url):
    found = re.match(r"(\w+://)?(?:[^/?#]*@)?([^/?#]*)", url)
    return f"{found[1] or ''}{found[2]}"


def masked(fields):
    if not isinstance(fields, dict):
        return fields
    return {
        name: origin_of(value) if name in ("address_shown", "url") and isinstance(value, str) else value
        for name, value in fields.items()
    }


def tokens_remove(apps, schema_editor):
    entries = apps.get_model("audit", "AuditEntry").objects
    with_urls = Q(action__startswith="notices.recipient_") | Q(action__startswith="mptcp.subscription_")
    schema_editor.execute("ALTER TABLE audit_auditentry DISABLE TRIGGER audit_append_only")
    for entry in list(entries.filter(with_urls)):
        subject = origin_of(entry.subject) if entry.action.startswith("mptcp.") else entry.subject
        entries.filter(pk=entry.pk).update(
            subject=subject, before=masked(entry.before), after=masked(entry.after)
        )
    schema_editor.execute("ALTER TABLE audit_auditentry ENABLE TRIGGER audit_append_only")


class Migration(migrations.Migration):
    dependencies = [("audit", "0003_no_secrets_in_old_entries")]
    operations = [migrations.RunPython(tokens_remove, migrations.RunPython.noop)]
