import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0019_summaries'),
        ('wan', '0039_blocked_names'),
    ]

    operations = [
        migrations.AddField(
            model_name='sitepair',
            name='carries_internet',
            field=models.BooleanField(db_default=False, default=False, editable=False),
        ),
        migrations.AddField(
            model_name='wanlink',
            name='is_spare',
            field=models.BooleanField(db_default=False, default=False, editable=False),
        ),
        migrations.AlterField(
            model_name='diagnosis',
            name='pair',
            field=models.ForeignKey(db_index=False, null=True, on_delete=django.db.models.deletion.CASCADE, related_name='+', to='wan.sitepair'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='call_copies',
            field=models.CharField(blank=True, choices=[('never', 'never'), ('doubtful', 'while the link is degraded'), ('always', 'always')], db_default='doubtful', default='doubtful', help_text='Send each voice packet over two links. The other gateway drops the duplicate.', max_length=8, verbose_name='voice packet duplication'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='class_avoids',
            field=models.JSONField(blank=True, db_default=[], default=list, help_text='A class uses such a link only if no other works, e.g. ["backup=lte", "other=lte"].', verbose_name='last-resort links'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='class_limits',
            field=models.JSONField(blank=True, db_default=[], default=list, help_text='Maximum RTT, loss, price or monthly metered volume, e.g. ["voice=150ms", "voice=1%", "bulk=0.5/GB", "backup=20GB"]. A link beyond a threshold becomes a last resort.', verbose_name='link thresholds'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='has_tcp_proxy',
            field=models.BooleanField(db_default=False, default=False, help_text='Relay plain TCP connections over MPTCP, so that they use all links.', verbose_name='TCP proxy'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='headquarters_rank',
            field=models.PositiveSmallIntegerField(blank=True, db_default=0, default=0, help_text="1 for a branch's first headquarters, 2 for its backup. Such pairs share their virtual subnets and Internet traffic. 0: this pair has no alternative."),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='hold_base_s',
            field=models.FloatField(db_default=1.0, default=1.0, help_text='How long a recovered link must work before it is used.', verbose_name='initial hold-down (s)'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='hold_max_s',
            field=models.FloatField(db_default=60.0, default=60.0, help_text='The hold-down grows with each failure, up to this.', verbose_name='maximum hold-down (s)'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='probe_multiplier',
            field=models.PositiveIntegerField(db_default=3, default=3, help_text='A link fails after this many probe intervals without a probe.', verbose_name='detect multiplier'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='probe_port',
            field=models.PositiveIntegerField(db_default=3784, default=3784, help_text='UDP port of the probes, and TCP port of the proxy.', verbose_name='probe port'),
        ),
        migrations.AlterField(
            model_name='sitepair',
            name='tcp_bypass',
            field=models.JSONField(blank=True, db_default=[], default=list, help_text='Server ports and prefixes that are not proxied, e.g. ["22", "10.20.0.7/32"].', verbose_name='TCP proxy bypass'),
        ),
        migrations.CreateModel(
            name='Uplink',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('capacity_bps', models.BigIntegerField(help_text="The line's real download bandwidth in bit/s.", verbose_name='bandwidth')),
                ('upload_bps', models.BigIntegerField(blank=True, help_text='For an asymmetric line such as DSL or LTE, its upload bandwidth in bit/s.', null=True, verbose_name='upload bandwidth')),
                ('provider', models.CharField(blank=True, default='', help_text='Its name in alarms and reports.', max_length=100)),
                ('monthly_gb', models.FloatField(blank=True, help_text='Makes the line metered: it carries traffic only while no other works.', null=True, verbose_name='monthly data cap (GB)')),
                ('cost_per_gb', models.DecimalField(blank=True, decimal_places=4, help_text='For the link thresholds of QoS.', max_digits=10, null=True, )),
                ('number', models.PositiveIntegerField(editable=False)),
                ('report', models.JSONField(blank=True, default=dict, editable=False)),
                ('latest', models.JSONField(blank=True, default=dict, editable=False)),
                ('gateway', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='uplinks', to='inventory.device')),
                ('interface', models.OneToOneField(on_delete=django.db.models.deletion.CASCADE, related_name='uplink', to='inventory.interface')),
            ],
            options={
                'ordering': ('-capacity_bps', 'pk'),
            },
        ),
        migrations.AddField(
            model_name='wanlink',
            name='hub_uplink',
            field=models.ForeignKey(editable=False, null=True, on_delete=django.db.models.deletion.SET_NULL, related_name='served_tunnels', to='wan.uplink'),
        ),
        migrations.AddField(
            model_name='wanlink',
            name='uplink',
            field=models.ForeignKey(editable=False, null=True, on_delete=django.db.models.deletion.SET_NULL, related_name='tunnels', to='wan.uplink'),
        ),
        migrations.CreateModel(
            name='UplinkOutage',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('began_at', models.DateTimeField()),
                ('ended_at', models.DateTimeField(null=True)),
                ('uplink', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='outages', to='wan.uplink')),
            ],
        ),
        migrations.CreateModel(
            name='WanSettings',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('internet_access', models.CharField(blank=True, choices=[('local', 'local break-out'), ('headquarters', 'through the headquarters'), ('off', 'off'), ('unmanaged', 'unmanaged')], db_default='unmanaged', default='', help_text='Default: local for a gateway that begins with Internet uplinks, otherwise unmanaged.', max_length=12, verbose_name='Internet access')),
                ('internet_fallback', models.BooleanField(db_default=False, default=False, help_text="Traffic through the headquarters breaks out locally while none is reachable. That skips the headquarters' service chain.", verbose_name='local fallback')),
                ('internet_balances', models.BooleanField(db_default=False, default=True, help_text='Distribute the hosts over the unmetered providers. Each host keeps one public address.', verbose_name='balance break-out')),
                ('internet_targets', models.JSONField(blank=True, db_default=[], default=list, help_text="IPv4 addresses pinged through each provider. Default: the portal's setting INTERNET_TARGETS.", verbose_name='health check targets')),
                ('internet_inbound', models.JSONField(blank=True, db_default=[], default=list, help_text='Gateway ports and source prefixes accepted from providers, e.g. ["tcp:2222", "198.51.100.0/24"].', verbose_name='inbound exceptions')),
                ('internet_allows_ssh', models.BooleanField(db_default=False, default=False, help_text="Accept TCP port 22 on the gateway's Internet uplinks.", verbose_name='allow SSH from providers')),
                ('internet_classes', models.JSONField(blank=True, db_default=[], default=list, help_text='Traffic classes with their own mode, e.g. ["voice=headquarters", "backup=off"].', verbose_name='Internet access by class')),
                ('traffic_classes', models.JSONField(blank=True, db_default=[], default=list, help_text='Enabled classes, from voice, interactive, bulk, backup, e.g. ["voice", "backup"].', verbose_name='QoS classes')),
                ('class_matches', models.JSONField(blank=True, db_default=[], default=list, help_text='Added to the built-in ports and DSCP values, e.g. ["voice=udp:5004-5010", "backup=10.20.0.7/32", "interactive=name:erp.example.com"].', verbose_name='additional class matches')),
                ('measures_rates', models.BooleanField(db_default=False, default=True, help_text='QoS, reservations and steering follow what each link delivers, up to its bandwidth.', verbose_name='measure link rates')),
                ('gateway', models.OneToOneField(on_delete=django.db.models.deletion.CASCADE, related_name='wan_settings', to='inventory.device')),
            ],
            options={
                'verbose_name': 'WAN settings',
                'verbose_name_plural': 'WAN settings',
            },
        ),
        migrations.AddField(
            model_name='sitepair',
            name='settings',
            field=models.ForeignKey(editable=False, null=True, on_delete=django.db.models.deletion.SET_NULL, related_name='pairs', to='wan.wansettings'),
        ),
        migrations.AddConstraint(
            model_name='uplink',
            constraint=models.UniqueConstraint(fields=('gateway', 'number'), name='uplink_number_once'),
        ),
        migrations.AddConstraint(
            model_name='uplinkoutage',
            constraint=models.UniqueConstraint(fields=('uplink', 'began_at'), name='uplink_outage_once'),
        ),
    ]
