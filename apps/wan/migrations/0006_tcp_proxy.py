import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('wan', '0005_tunnelend'),
    ]

    operations = [
        migrations.CreateModel(
            name='ProxyUse',
            fields=[
                ('pair', models.OneToOneField(on_delete=django.db.models.deletion.CASCADE, primary_key=True, related_name='proxy_use', serialize=False, to='wan.sitepair')),
                ('at', models.DateTimeField()),
                ('connection_count', models.PositiveIntegerField()),
            ],
        ),
        migrations.AddField(
            model_name='sitepair',
            name='has_tcp_proxy',
            field=models.BooleanField(default=False, help_text='let TCP of hosts without Multipath TCP use all links at once; the gateways carry it', verbose_name='TCP proxy'),
        ),
        migrations.AddField(
            model_name='sitepair',
            name='tcp_bypass',
            field=models.JSONField(blank=True, default=list, help_text='ports and prefixes of servers whose connections it leaves alone, e.g. ["22", "10.20.0.7/32"]', verbose_name='past the TCP proxy'),
        ),
    ]
