import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("wan", "0036_true_statuses")]

    operations = [
        migrations.CreateModel(
            name="KeptFirewall",
            fields=[
                (
                    "gateway",
                    models.OneToOneField(
                        on_delete=django.db.models.deletion.CASCADE,
                        primary_key=True,
                        related_name="kept_firewall",
                        serialize=False,
                        to="inventory.device",
                    ),
                ),
                ("uplinks", models.JSONField(default=list)),
                ("closes_ports", models.BooleanField(default=False)),
                ("inbound", models.JSONField(default=list)),
                ("subnets", models.JSONField(default=list)),
                ("rejected_prefixes", models.JSONField(default=list)),
            ],
        ),
        migrations.AddField(
            model_name="lansettings",
            name="inbound_exceptions",
            field=models.JSONField(
                blank=True,
                db_default=[],
                default=list,
                help_text="Accepted from providers: source prefixes that may reach the gateway and its site, and "
                "ports of the gateway, e.g. 198.51.100.0/24 or tcp:2222.",
            ),
        ),
        migrations.AlterField(
            model_name="gatewayrouting",
            name="connects_branches",
            field=models.BooleanField(
                default=False,
                help_text="All branches of this gateway reach each other through it. Otherwise it drops their traffic.",
                verbose_name="branch-to-branch routing",
            ),
        ),
        migrations.AlterField(
            model_name="sitepair",
            name="internet_allows_ssh",
            field=models.BooleanField(
                db_default=False,
                default=False,
                help_text="Accept TCP port 22 on the branch gateway's Internet uplinks.",
                verbose_name="allow SSH from providers",
            ),
        ),
    ]
