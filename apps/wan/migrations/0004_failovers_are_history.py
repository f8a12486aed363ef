"""Failovers lose their acknowledgement columns. The values wait in a temporary table until 0017 restores them."""

from django.conf import settings
from django.db import migrations

KEEP = """
CREATE TABLE wan_kept_acknowledgement AS
SELECT failover.id, failover.acknowledged_at, coalesce(account.username, '') AS acknowledged_by
FROM wan_failoverevent failover LEFT JOIN auth_user account ON account.id = failover.acknowledged_by_id
WHERE failover.acknowledged_at IS NOT NULL
"""


class Migration(migrations.Migration):
    dependencies = [("wan", "0003_site_pairs"), migrations.swappable_dependency(settings.AUTH_USER_MODEL)]
    operations = [
        migrations.RunSQL([KEEP], "DROP TABLE IF EXISTS wan_kept_acknowledgement"),
        migrations.RemoveField("failoverevent", "acknowledged_at"),
        migrations.RemoveField("failoverevent", "acknowledged_by"),
    ]
