"""The inbox of the agents' summaries."""

import django.db.models.functions.datetime
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0018_changes'),
    ]

    operations = [
        migrations.CreateModel(
            name='QueuedSummary',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('device_id', models.BigIntegerField()),
                ('role', models.CharField(max_length=64)),
                ('batches', models.TextField()),
                ('created_at', models.DateTimeField(db_default=django.db.models.functions.datetime.Now())),
            ],
        ),
        migrations.CreateModel(
            name='SummaryStream',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('device_id', models.BigIntegerField()),
                ('boot_id', models.CharField(max_length=64)),
                ('last_id', models.BigIntegerField()),
                ('previous_id', models.BigIntegerField()),
                ('at', models.DateTimeField()),
            ],
            options={
                'constraints': [models.UniqueConstraint(fields=('device_id', 'boot_id'), name='one_stream_per_boot')],
            },
        ),
    ]
