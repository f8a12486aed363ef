import django.core.validators
import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("inventory", "0014_interface_router_and_reports"),
        ("wan", "0021_internet_access"),
    ]

    operations = [
        migrations.CreateModel(
            name="GatewayRouting",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                (
                    "connects_branches",
                    models.BooleanField(
                        default=False,
                        help_text="All branches of this gateway reach each other through it.",
                        verbose_name="branch-to-branch routing",
                    ),
                ),
                (
                    "public_addresses",
                    models.JSONField(
                        blank=True,
                        default=list,
                        help_text="The address or DNS name at which branches reach this gateway, e.g. hq.example.com, or one per interface, e.g. wan1=203.0.113.2. Empty: the interface's address in the inventory.",
                    ),
                ),
                ("branch_summary", models.JSONField(blank=True, default=list, editable=False)),
                (
                    "gateway",
                    models.OneToOneField(
                        on_delete=django.db.models.deletion.CASCADE,
                        related_name="routing",
                        to="inventory.device",
                    ),
                ),
            ],
        ),
        migrations.CreateModel(
            name="BgpNeighbour",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                (
                    "address",
                    models.CharField(
                        help_text="The router's address on a LAN of the gateway.", max_length=45
                    ),
                ),
                (
                    "remote_as",
                    models.PositiveBigIntegerField(
                        help_text="The router's AS number.",
                        validators=[
                            django.core.validators.MinValueValidator(1),
                            django.core.validators.MaxValueValidator(4294967294),
                        ],
                        verbose_name="remote AS",
                    ),
                ),
                (
                    "local_as",
                    models.PositiveBigIntegerField(
                        default=65000,
                        help_text="The gateway's AS number.",
                        validators=[
                            django.core.validators.MinValueValidator(1),
                            django.core.validators.MaxValueValidator(4294967294),
                        ],
                        verbose_name="local AS",
                    ),
                ),
                ("password_sealed", models.TextField(blank=True, default="", editable=False)),
                (
                    "allowed_prefixes",
                    models.JSONField(
                        blank=True,
                        default=list,
                        help_text="Only prefixes within these are accepted. Empty: all private ranges.",
                    ),
                ),
                (
                    "max_prefixes",
                    models.PositiveIntegerField(
                        default=100,
                        help_text="The session is reset if the router announces more allowed prefixes.",
                        validators=[
                            django.core.validators.MinValueValidator(1),
                            django.core.validators.MaxValueValidator(1000),
                        ],
                        verbose_name="prefix limit",
                    ),
                ),
                (
                    "announces_default",
                    models.BooleanField(
                        default=False,
                        help_text="The router then sends Internet traffic to the gateway.",
                        verbose_name="announce a default route",
                    ),
                ),
                (
                    "state",
                    models.CharField(
                        default="unknown",
                        editable=False,
                        help_text="unknown, down or established",
                        max_length=16,
                    ),
                ),
                ("message", models.CharField(blank=True, default="", editable=False, max_length=200)),
                ("since", models.DateTimeField(blank=True, editable=False, null=True)),
                ("reported_at", models.DateTimeField(blank=True, editable=False, null=True)),
                ("received", models.JSONField(blank=True, default=list, editable=False)),
                (
                    "accepted",
                    models.JSONField(
                        blank=True, default=list, editable=False, help_text="The prefixes in use."
                    ),
                ),
                (
                    "rejected",
                    models.JSONField(
                        blank=True,
                        default=dict,
                        editable=False,
                        help_text="The reason for each rejected prefix.",
                    ),
                ),
                (
                    "gateway",
                    models.ForeignKey(
                        on_delete=django.db.models.deletion.CASCADE,
                        related_name="bgp_neighbours",
                        to="inventory.device",
                    ),
                ),
            ],
            options={
                "verbose_name": "BGP neighbour",
                "constraints": [
                    models.UniqueConstraint(fields=("gateway", "address"), name="bgp_neighbour_once")
                ],
            },
        ),
    ]
