import django.core.validators
import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("chains", "0016_timeline"),
        ("inventory", "0019_summaries"),
    ]

    operations = [
        migrations.AddField(
            model_name="deployment",
            name="appliances",
            field=models.JSONField(db_default={}, default=dict),
        ),
        migrations.CreateModel(
            name="Appliance",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                (
                    "name",
                    models.SlugField(
                        help_text="Of this instance, e.g. edge-fw-1.", max_length=63, unique=True
                    ),
                ),
                (
                    "nf_type",
                    models.SlugField(
                        blank=True,
                        help_text="What chains call it; by default its name. Instances of the same type stand in for each other.",
                        max_length=63,
                        verbose_name="NF type",
                    ),
                ),
                (
                    "kind",
                    models.CharField(
                        choices=[("bridge", "Bridge"), ("router", "Router"), ("tap", "Passive tap")],
                        default="bridge",
                        help_text="A transparent firewall or proxy is a bridge. A tap gets copies of the packets.",
                        max_length=8,
                    ),
                ),
                (
                    "lan_interface",
                    models.CharField(
                        help_text="The server's NIC, VLAN, tap or veth to its LAN port.",
                        max_length=15,
                        verbose_name="LAN-side interface",
                    ),
                ),
                (
                    "wan_interface",
                    models.CharField(
                        blank=True,
                        help_text="Likewise. A tap may have one port for both.",
                        max_length=15,
                        verbose_name="WAN-side interface",
                    ),
                ),
                (
                    "probe",
                    models.CharField(
                        blank=True,
                        choices=[
                            ("frame", "Ethernet frame"),
                            ("ping", "Ping"),
                            ("udp", "UDP datagram"),
                            ("tcp", "TCP SYN"),
                            ("carrier", "Carrier only"),
                        ],
                        help_text="What it must pass from LAN to WAN. Default: a frame for a bridge, ping for a router.",
                        max_length=8,
                    ),
                ),
                (
                    "probe_source",
                    models.GenericIPAddressField(
                        blank=True,
                        help_text="Ping, UDP and TCP: an unused address on its LAN side.",
                        null=True,
                        protocol="IPv4",
                    ),
                ),
                (
                    "probe_destination",
                    models.GenericIPAddressField(
                        blank=True, help_text="An unused address on its WAN side.", null=True, protocol="IPv4"
                    ),
                ),
                (
                    "probe_port",
                    models.PositiveIntegerField(
                        blank=True,
                        help_text="UDP and TCP.",
                        null=True,
                        validators=[
                            django.core.validators.MinValueValidator(1),
                            django.core.validators.MaxValueValidator(65535),
                        ],
                    ),
                ),
                (
                    "probe_gateway",
                    models.GenericIPAddressField(
                        blank=True,
                        help_text="Routers only.",
                        null=True,
                        protocol="IPv4",
                        verbose_name="router's LAN address",
                    ),
                ),
                (
                    "device",
                    models.ForeignKey(
                        on_delete=django.db.models.deletion.CASCADE,
                        related_name="+",
                        to="inventory.device",
                        verbose_name="chain server",
                    ),
                ),
            ],
            options={
                "ordering": ("nf_type", "name"),
            },
        ),
    ]
