from django.db import migrations


class Migration(migrations.Migration):
    dependencies = [("chains", "0020_chain_drop"), ("alarms", "0002_incidents")]

    # The core's alarm about a held agent replaces both.
    operations = [
        migrations.RunSQL(
            "UPDATE alarms_alarm SET lasts = false, due_at = NULL, "
            "closed_at = CASE WHEN opened_at IS NOT NULL THEN now() END "
            "WHERE lasts AND kind IN ('chains.agent_bypasses', 'chains.site_chain_bypassed')",
            migrations.RunSQL.noop,
        )
    ]
