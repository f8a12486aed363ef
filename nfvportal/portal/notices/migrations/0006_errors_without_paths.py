"""Earlier delivery errors quote the path of a recipient's URL, which may be a token. Alarms repeat these errors."""

# ruff: noqa: S608  the statements are constants

from django.db import migrations

WITHOUT_PATH = r"""'url: [^\s"\\]+', 'url: …', 'g'"""
STATEMENTS = [
    f"UPDATE notices_notice SET error = regexp_replace(error, {WITHOUT_PATH}), "
    f"title = regexp_replace(title, {WITHOUT_PATH}), text = regexp_replace(text, {WITHOUT_PATH}) "
    "WHERE error || title || text LIKE '%with url: %'",
    f"UPDATE alarms_alarm SET words = regexp_replace(words, {WITHOUT_PATH}) WHERE kind = 'notices.not_taken'",
    f"UPDATE events_event SET data = regexp_replace(data::text, {WITHOUT_PATH})::jsonb "
    "WHERE type IN ('alarms.opened', 'alarms.closed') AND data ->> 'kind' = 'notices.not_taken'",
]


class Migration(migrations.Migration):
    dependencies = [
        ("notices", "0005_destinations_without_paths"),
        ("alarms", "0002_incidents"),
        ("events", "0003_pending_tasks"),
    ]

    operations = [migrations.RunSQL(STATEMENTS, migrations.RunSQL.noop)]
