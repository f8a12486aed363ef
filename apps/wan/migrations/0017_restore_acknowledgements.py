"""Restore the acknowledgements that 0004 set aside. A database that an earlier release migrated has none."""

from django.db import migrations

RESTORE = """
DO $$ BEGIN
    IF to_regclass('wan_kept_acknowledgement') IS NOT NULL THEN
        UPDATE wan_failoverevent failover
        SET acknowledged_at = kept.acknowledged_at, acknowledged_by = kept.acknowledged_by
        FROM wan_kept_acknowledgement kept WHERE kept.id = failover.id;
        DROP TABLE wan_kept_acknowledgement;
    END IF;
END $$
"""


class Migration(migrations.Migration):
    dependencies = [("wan", "0016_failover_acknowledgements")]
    operations = [migrations.RunSQL([RESTORE], migrations.RunSQL.noop)]
