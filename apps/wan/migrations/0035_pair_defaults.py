import django.core.validators
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("wan", "0034_links_together"),
    ]

    operations = [
        migrations.AlterField(
            model_name="sitepair",
            name="internet_balances",
            field=models.BooleanField(
                db_default=False,
                default=True,
                help_text="Distribute the hosts over the unmetered providers. Each host keeps one public address.",
                verbose_name="balance break-out",
            ),
        ),
        migrations.AlterField(
            model_name="sitepair",
            name="measures_rates",
            field=models.BooleanField(
                db_default=False,
                default=True,
                help_text="QoS, reservations and steering follow what each link delivers, up to its bandwidth.",
                verbose_name="measure link rates",
            ),
        ),
        migrations.AlterField(
            model_name="sitepair",
            name="probe_interval_ms",
            field=models.FloatField(
                blank=True,
                db_default=10,
                help_text="Default: 50 with an Internet link, otherwise 10. Raised automatically on gateways with many links.",
                validators=[
                    django.core.validators.MinValueValidator(1),
                    django.core.validators.MaxValueValidator(1000),
                ],
                verbose_name="probe interval (ms)",
            ),
        ),
        migrations.AlterField(
            model_name="sitepair",
            name="proxies_ipv6",
            field=models.BooleanField(
                db_default=False,
                default=True,
                help_text="Wherever the TCP proxy carries IPv4, it also carries IPv6.",
                verbose_name="proxy IPv6",
            ),
        ),
        migrations.AlterField(
            model_name="sitepair",
            name="spreads_flows",
            field=models.BooleanField(
                db_default=False,
                default=True,
                help_text="UDP and unproxied TCP flows use all unmetered links, each flow one. Calls are not spread.",
                verbose_name="spread flows",
            ),
        ),
    ]
