from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("wan", "0020_drains_and_disjoint_paths"),
    ]

    operations = [
        migrations.AddField(
            model_name="sitepair",
            name="internet_access",
            field=models.CharField(
                blank=True,
                choices=[
                    ("local", "local break-out"),
                    ("headquarters", "through the headquarters"),
                    ("off", "off"),
                    ("unmanaged", "unmanaged"),
                ],
                db_default="unmanaged",
                default="",
                help_text="Default for a new branch: local if it has Internet links, otherwise unmanaged.",
                max_length=12,
                verbose_name="Internet access",
            ),
        ),
        migrations.AddField(
            model_name="sitepair",
            name="internet_allows_ssh",
            field=models.BooleanField(
                db_default=True,
                default=True,
                help_text="Accept TCP port 22 on the branch gateway's Internet uplinks.",
                verbose_name="allow SSH from providers",
            ),
        ),
        migrations.AddField(
            model_name="sitepair",
            name="internet_classes",
            field=models.JSONField(
                blank=True,
                db_default=[],
                default=list,
                help_text='Traffic classes with their own mode, e.g. ["voice=headquarters", "backup=off"].',
                verbose_name="Internet access by class",
            ),
        ),
        migrations.AddField(
            model_name="sitepair",
            name="internet_inbound",
            field=models.JSONField(
                blank=True,
                db_default=[],
                default=list,
                help_text='Gateway ports and source prefixes accepted from providers, e.g. ["tcp:2222", "198.51.100.0/24"].',
                verbose_name="inbound exceptions",
            ),
        ),
        migrations.AddField(
            model_name="sitepair",
            name="internet_targets",
            field=models.JSONField(
                blank=True,
                db_default=[],
                default=list,
                help_text="IPv4 addresses pinged through each provider. Default: 1.1.1.1, 8.8.8.8, 9.9.9.9.",
                verbose_name="health check targets",
            ),
        ),
        migrations.AddField(
            model_name="wanlink",
            name="provider_report",
            field=models.JSONField(blank=True, db_default={}, default=dict, editable=False),
        ),
    ]
