import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0016_agent_signature'),
    ]

    operations = [
        migrations.AddField(
            model_name='device',
            name='has_taken_over',
            field=models.BooleanField(db_default=False, default=False, editable=False),
        ),
        migrations.AddField(
            model_name='device',
            name='inherited_roles',
            field=models.JSONField(blank=True, db_default=[], default=list, editable=False),
        ),
        migrations.AddField(
            model_name='device',
            name='standby_for',
            field=models.OneToOneField(blank=True, editable=False, null=True, on_delete=django.db.models.deletion.SET_NULL, related_name='standby_device', to='inventory.device'),
        ),
    ]
