import django.contrib.postgres.fields
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('events', '0002_device_id'),
    ]

    operations = [
        migrations.AddField(
            model_name='event',
            name='pending_tasks',
            field=django.contrib.postgres.fields.ArrayField(base_field=models.TextField(), blank=True, db_default=[], default=list, size=None),
        ),
        migrations.AddIndex(
            model_name='event',
            index=models.Index(condition=models.Q(('pending_tasks', []), _negated=True), fields=['dispatched_at'], name='event_pending'),
        ),
    ]
