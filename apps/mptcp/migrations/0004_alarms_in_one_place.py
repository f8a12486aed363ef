"""Alarms of connections move to ``nfvportal.portal.alarms``.

An acknowledged alarm is closed. An open one expires unless the attack is seen again, as shared alarms of attacks do.
"""

from datetime import UTC, datetime

from django.db import migrations

from nfvportal.portal.alarms.migrations._earlier import alarm_fields, alarms_store


def carry_over(apps, schema_editor):
    alarm = apps.get_model("alarms", "Alarm")
    domains = apps.get_model("mptcp", "AssociationDomain").objects.select_related("site").defer("snapshot")
    sites = {domain.pk: domain.site for domain in domains}
    alarms = {}
    for old in apps.get_model("mptcp", "Alarm").objects.order_by("pk").iterator(chunk_size=1000):
        site = sites[old.domain_id]
        key, subject = f"domain:{old.domain_id}", site.title or site.name
        if old.connection_id is not None and old.kind != "join_flood":
            key, subject = f"connection:{old.connection_id}", f"connection {old.connection_id} at {subject}"
        alarms[old.pk] = alarm(
            kind=f"mptcp.{old.kind}",
            key=key,
            subject=subject[:200],
            words=old.words,
            data={} if old.connection_id is None else {"connection": old.connection_id},
            site_id=site.pk,
            **alarm_fields(
                opened_at=datetime.fromtimestamp(old.at_s, UTC),
                closed_at=old.acknowledged_at,
                acknowledged_by=old.acknowledged_by,
                expires=True,
            ),
        )
    alarms_store(alarm, alarms)


class Migration(migrations.Migration):
    dependencies = [("mptcp", "0003_dropped_at"), ("alarms", "0001_initial")]
    operations = [
        migrations.RunPython(carry_over, migrations.RunPython.noop),
        migrations.DeleteModel("Alarm"),
    ]
