"""Failovers can be acknowledged again, for the deprecated REST route."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("wan", "0015_standbys_drills_limits")]
    operations = [
        migrations.AddField("failoverevent", "acknowledged_at", models.DateTimeField(blank=True, null=True)),
        migrations.AddField(
            "failoverevent", "acknowledged_by", models.CharField(blank=True, default="", max_length=150)
        ),
    ]
