"""The settings that use several links together, measured rates, and when a link first worked."""

import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('wan', '0033_blocked_hosts'),
    ]

    operations = [
        migrations.AddField(
            model_name='sitepair',
            name='internet_balances',
            field=models.BooleanField(db_default=False, default=False, help_text='Distribute the hosts over the unmetered providers. Each host keeps one public address.', verbose_name='balance break-out'),
        ),
        migrations.AddField(
            model_name='sitepair',
            name='measures_rates',
            field=models.BooleanField(db_default=False, default=False, help_text='QoS, reservations and steering follow what each link delivers, up to its bandwidth.', verbose_name='measure link rates'),
        ),
        migrations.AddField(
            model_name='sitepair',
            name='proxies_ipv6',
            field=models.BooleanField(db_default=False, default=False, help_text='Wherever the TCP proxy carries IPv4, it also carries IPv6.', verbose_name='proxy IPv6'),
        ),
        migrations.AddField(
            model_name='sitepair',
            name='spreads_flows',
            field=models.BooleanField(db_default=False, default=False, help_text='UDP and unproxied TCP flows use all unmetered links, each flow one. Calls are not spread.', verbose_name='spread flows'),
        ),
        migrations.AddField(
            model_name='wanlink',
            name='first_up_at',
            field=models.DateTimeField(blank=True, editable=False, null=True),
        ),
        migrations.AddField(
            model_name='wanlink',
            name='measured_down_bps',
            field=models.BigIntegerField(blank=True, editable=False, null=True),
        ),
        migrations.AddField(
            model_name='wanlink',
            name='measured_up_bps',
            field=models.BigIntegerField(blank=True, editable=False, null=True),
        ),
        migrations.CreateModel(
            name='MeasuredRate',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('at', models.DateTimeField(db_index=True)),
                ('up_bps', models.BigIntegerField(null=True)),
                ('down_bps', models.BigIntegerField(null=True)),
                ('wan_link', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='+', to='wan.wanlink')),
            ],
            options={
                'constraints': [models.UniqueConstraint(fields=('wan_link', 'at'), name='measured_rate_once')],
            },
        ),
        # Existing links count as having worked.
        migrations.RunSQL("UPDATE wan_wanlink SET first_up_at = 'epoch'", migrations.RunSQL.noop),
    ]
