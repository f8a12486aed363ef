"""Hosts, the firewall log, lost peers, tool runs, and the load of gateways."""

import django.contrib.postgres.fields
import django.db.models.deletion
import django.db.models.functions.datetime
from django.db import migrations, models

LOAD = """
CREATE TABLE wan_gatewayload (
    gateway_id bigint NOT NULL, hour timestamptz NOT NULL, minutes smallint[] NOT NULL, cpu_percent smallint[] NOT NULL,
    memory_percent smallint[] NOT NULL, queue_drop_count integer[] NOT NULL, PRIMARY KEY (gateway_id, hour)
) PARTITION BY RANGE (hour)
"""


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0019_summaries'),
        ('wan', '0031_summaries'),
    ]

    operations = [
        migrations.RunSQL(LOAD, 'DROP TABLE wan_gatewayload'),
        migrations.AddField(
            model_name='lanreport',
            name='rule_hits',
            field=models.JSONField(db_default={}, default=dict),
        ),
        migrations.AlterField(
            model_name='lansettings',
            name='counts_usage',
            field=models.BooleanField(default=True, help_text='Record hosts, their usage and their denied connections. Turning it off deletes the records.', verbose_name='count usage'),
        ),
        migrations.CreateModel(
            name='ToolRun',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('tool', models.CharField(max_length=16)),
                ('arguments', models.JSONField()),
                ('state', models.CharField(choices=[('running', 'Running'), ('done', 'Done'), ('failed', 'Failed')], default='running', max_length=16)),
                ('result', models.JSONField(null=True)),
                ('error', models.TextField(blank=True, default='')),
                ('file', models.BinaryField(null=True)),
                ('created_by', models.CharField(max_length=150)),
                ('created_at', models.DateTimeField(db_default=django.db.models.functions.datetime.Now())),
                ('gateway', models.ForeignKey(on_delete=django.db.models.deletion.CASCADE, related_name='+', to='inventory.device')),
            ],
            options={
                'ordering': ('-id',),
            },
        ),
        migrations.CreateModel(
            name='BusiestHost',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('minute', models.DateTimeField()),
                ('is_upload', models.BooleanField()),
                ('address', models.CharField(max_length=45)),
                ('name', models.CharField(blank=True, max_length=64)),
                ('size_bytes', models.BigIntegerField()),
                ('gateway', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='+', to='inventory.device')),
            ],
            options={
                'constraints': [models.UniqueConstraint(fields=('gateway', 'minute', 'is_upload'), name='busiest_host_once')],
            },
        ),
        migrations.CreateModel(
            name='DeniedConnection',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('first_at', models.DateTimeField()),
                ('at', models.DateTimeField()),
                ('source', models.CharField(max_length=45)),
                ('destination', models.CharField(max_length=45)),
                ('service', models.CharField(max_length=20)),
                ('rule', models.CharField(max_length=500)),
                ('packet_count', models.BigIntegerField()),
                ('gateway', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='+', to='inventory.device')),
            ],
            options={
                'ordering': ('-at', '-id'),
                'indexes': [models.Index(fields=['gateway', '-at'], name='denied_newest')],
            },
        ),
        migrations.CreateModel(
            name='LanHost',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('key', models.CharField(max_length=45)),
                ('mac', models.CharField(blank=True, max_length=17)),
                ('name', models.CharField(blank=True, max_length=64)),
                ('addresses', django.contrib.postgres.fields.ArrayField(base_field=models.TextField(), default=list, size=None)),
                ('seen_at', models.DateTimeField()),
                ('gateway', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='+', to='inventory.device')),
            ],
            options={
                'verbose_name': 'host',
                'constraints': [models.UniqueConstraint(fields=('gateway', 'key'), name='lan_host_once')],
            },
        ),
        migrations.CreateModel(
            name='PeerLoss',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('pair_name', models.CharField(max_length=64)),
                ('is_branch', models.BooleanField()),
                ('began_at', models.DateTimeField()),
                ('ended_at', models.DateTimeField(null=True)),
                ('is_estimate', models.BooleanField(default=False)),
                ('is_excused', models.BooleanField(default=False)),
                ('pair', models.ForeignKey(null=True, on_delete=django.db.models.deletion.SET_NULL, related_name='+', to='wan.sitepair')),
                ('site', models.ForeignKey(on_delete=django.db.models.deletion.CASCADE, related_name='+', to='inventory.site')),
            ],
            options={
                'indexes': [models.Index(condition=models.Q(('ended_at', None)), fields=['pair'], name='peer_loss_open'), models.Index(condition=models.Q(('is_estimate', True)), fields=['ended_at'], name='peer_loss_estimate')],
            },
        ),
    ]
