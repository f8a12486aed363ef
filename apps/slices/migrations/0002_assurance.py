import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('slices', '0001_initial'),
    ]

    operations = [
        migrations.CreateModel(
            name='Assurance',
            fields=[
                ('slice', models.OneToOneField(on_delete=django.db.models.deletion.CASCADE, primary_key=True, serialize=False, to='slices.slice')),
                ('at_s', models.FloatField(default=0)),
                ('reading', models.JSONField(default=dict)),
                ('history', models.JSONField(default=list)),
                ('counted', models.JSONField(default=dict)),
                ('alarm_kind', models.CharField(blank=True, max_length=50)),
                ('missed_since_s', models.FloatField(null=True)),
                ('replanned_at_s', models.FloatField(default=0)),
                ('replan_result', models.TextField(blank=True)),
            ],
        ),
        migrations.CreateModel(
            name='SliceMonth',
            fields=[
                ('id', models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name='ID')),
                ('month', models.DateField()),
                ('met_s', models.FloatField(default=0)),
                ('missed_s', models.FloatField(default=0)),
                ('unknown_s', models.FloatField(default=0)),
                ('legs', models.JSONField(default=dict)),
                ('slice', models.ForeignKey(on_delete=django.db.models.deletion.CASCADE, related_name='months', to='slices.slice')),
            ],
            options={
                'ordering': ('-month',),
                'constraints': [models.UniqueConstraint(fields=('slice', 'month'), name='slices_one_row_per_month')],
            },
        ),
    ]
