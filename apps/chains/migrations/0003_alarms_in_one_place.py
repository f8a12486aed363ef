"""Alarms of chains move to ``nfvportal.portal.alarms``, open and closed ones alike.

Drift is no longer raised or cleared as an alarm, so an open one expires.
"""

from django.db import migrations

from nfvportal.portal.alarms.migrations._earlier import alarm_fields, alarms_store


def carry_over(apps, schema_editor):
    alarm = apps.get_model("alarms", "Alarm")
    names = dict(apps.get_model("chains", "Chain").objects.values_list("pk", "name"))
    alarms = {}
    for old in apps.get_model("chains", "ChainAlarm").objects.order_by("pk").iterator(chunk_size=1000):
        detail = f"/{old.key.replace('/', ' ')}" if old.key else ""
        alarms[old.pk] = alarm(
            kind="chains.slo_missed" if old.kind == "slo" else f"chains.{old.kind}",
            key=f"chain:{old.chain_id}{detail}"[:200],
            subject=names[old.chain_id],
            words=old.message,
            data={"chain": names[old.chain_id], **old.data},
            **alarm_fields(opened_at=old.raised_at, closed_at=old.cleared_at, expires=old.kind == "drift"),
        )
    alarms_store(alarm, alarms)


class Migration(migrations.Migration):
    dependencies = [("chains", "0002_placement"), ("alarms", "0001_initial")]
    operations = [
        migrations.RunPython(carry_over, migrations.RunPython.noop),
        migrations.DeleteModel("ChainAlarm"),
    ]
