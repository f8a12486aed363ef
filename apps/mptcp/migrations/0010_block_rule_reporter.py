import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0001_initial'),
        ('mptcp', '0009_network_wide_block_rules'),
    ]

    operations = [
        migrations.AddField(
            model_name='verdict',
            name='reporter',
            field=models.ForeignKey(blank=True, null=True, on_delete=django.db.models.deletion.SET_NULL, related_name='+', to='inventory.device'),
        ),
    ]
