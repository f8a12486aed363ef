import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('chains', '0015_inspected_networks'),
        ('inventory', '0019_summaries'),
    ]

    operations = [
        migrations.CreateModel(
            name='ChainMinute',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('minute', models.DateTimeField(db_index=True)),
                ('packet_count', models.BigIntegerField()),
                ('lost_count', models.BigIntegerField()),
                ('latency_us_p99', models.FloatField(null=True)),
                ('chain', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='+', to='chains.chain')),
                ('site', models.ForeignKey(db_index=False, on_delete=django.db.models.deletion.CASCADE, related_name='+', to='inventory.site')),
            ],
            options={
                'indexes': [models.Index(fields=['site', 'minute'], name='chain_minute_by_site')],
                'constraints': [models.UniqueConstraint(fields=('chain', 'minute'), name='chain_minute_once')],
            },
        ),
    ]
