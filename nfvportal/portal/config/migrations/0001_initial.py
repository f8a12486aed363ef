import django.db.models.deletion
import django.db.models.functions.datetime
from django.db import migrations, models

import nfvportal.portal.accounts.fields


class Migration(migrations.Migration):
    initial = True

    dependencies = [("jobs", "0001_initial")]

    operations = [
        migrations.CreateModel(
            name="ConfigRun",
            fields=[
                ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
                ("action", models.CharField(choices=[("diff", "Diff"), ("apply", "Apply")], max_length=8)),
                ("source", models.CharField(max_length=200)),
                ("files", nfvportal.portal.accounts.fields.SealedJSONField(blank=True, null=True)),
                ("keeps_files", models.BooleanField(default=False)),
                ("prune", models.BooleanField(default=False)),
                ("force", models.BooleanField(default=False)),
                ("digest", models.CharField(blank=True, default="", max_length=64)),
                ("outcome", models.JSONField(blank=True, null=True)),
                ("error", models.TextField(blank=True, default="")),
                ("problems", models.JSONField(default=list)),
                ("created_by", models.CharField(max_length=150)),
                ("created_at", models.DateTimeField(db_default=django.db.models.functions.datetime.Now())),
                (
                    "job",
                    models.ForeignKey(
                        blank=True,
                        null=True,
                        on_delete=django.db.models.deletion.SET_NULL,
                        related_name="+",
                        to="jobs.job",
                    ),
                ),
            ],
        ),
    ]
