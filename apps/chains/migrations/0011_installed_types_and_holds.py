
import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('chains', '0010_flow_offload'),
        ('inventory', '0013_standard_help_texts'),
    ]

    operations = [
        migrations.CreateModel(
            name='ChangeHold',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('reason', models.CharField(max_length=200)),
                ('expires_at', models.DateTimeField()),
            ],
        ),
        migrations.AddField(
            model_name='nftype',
            name='declaration',
            field=models.TextField(blank=True, db_default='', default='', editable=False),
        ),
        migrations.CreateModel(
            name='ServerReport',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('types', models.JSONField(null=True)),
                ('views', models.JSONField(default=dict)),
                ('views_at_s', models.FloatField(default=0.0)),
                ('device', models.OneToOneField(on_delete=django.db.models.deletion.CASCADE, related_name='chain_report', to='inventory.device')),
            ],
        ),
    ]
