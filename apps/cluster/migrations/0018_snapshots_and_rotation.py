import django.core.validators
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("cluster", "0017_prepared_relays"),
    ]

    operations = [
        migrations.AddField(
            model_name="deployment",
            name="restore_count",
            field=models.PositiveIntegerField(default=0, editable=False),
        ),
        migrations.AddField(
            model_name="deployment",
            name="restore_from",
            field=models.CharField(blank=True, editable=False, max_length=100),
        ),
        migrations.AddField(
            model_name="deployment",
            name="rotated_at",
            field=models.DateTimeField(editable=False, null=True),
        ),
        migrations.AddField(
            model_name="deployment",
            name="rotation",
            field=models.CharField(
                blank=True,
                choices=[
                    ("trusting", "Members restart one at a time, to trust the new CA."),
                    ("clients", "Give every script its new connection file, then finish the rotation."),
                    ("reissuing", "Members get new certificates and a new root password."),
                    ("retiring", "Members restart one at a time, to reject the old CA."),
                ],
                editable=False,
                max_length=20,
            ),
        ),
        migrations.AddField(
            model_name="deployment",
            name="snapshot_minutes",
            field=models.PositiveIntegerField(
                default=60,
                help_text="etcd only. 0 turns the schedule off.",
                validators=[django.core.validators.MaxValueValidator(44640)],
                verbose_name="snapshot interval (minutes)",
            ),
        ),
        migrations.AddField(
            model_name="deployment",
            name="snapshot_request",
            field=models.BigIntegerField(default=0, editable=False),
        ),
        migrations.AddField(
            model_name="deployment",
            name="snapshots_kept",
            field=models.PositiveSmallIntegerField(
                default=12,
                help_text="On each member's device.",
                validators=[
                    django.core.validators.MinValueValidator(1),
                    django.core.validators.MaxValueValidator(100),
                ],
            ),
        ),
        migrations.AddField(
            model_name="deploymentmember",
            name="snapshots",
            field=models.JSONField(default=dict, editable=False),
        ),
    ]
