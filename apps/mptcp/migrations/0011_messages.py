"""The stored alarms of changes and captures call their text ``message``, as REST does."""

from django.db import migrations

CHANGES = """
    UPDATE mptcp_changelog SET data = data - 'words' || jsonb_build_object('message', data -> 'words')
    WHERE data ? 'words'
"""


def captures_convert(apps, schema_editor):
    for row in apps.get_model("mptcp", "Capture").objects.filter(report__has_key="alarms").iterator():
        for alarm in row.report["alarms"]:
            if "words" in alarm:
                alarm["message"] = alarm.pop("words")
        row.save(update_fields=["report"])


class Migration(migrations.Migration):
    dependencies = [("mptcp", "0010_block_rule_reporter")]
    operations = [
        migrations.RunSQL(CHANGES, migrations.RunSQL.noop),
        migrations.RunPython(captures_convert, migrations.RunPython.noop),
    ]
