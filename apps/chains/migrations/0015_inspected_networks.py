from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('chains', '0014_rule_sets'),
    ]

    operations = [
        migrations.AddField(
            model_name='attachmentpoint',
            name='covers_all_networks',
            field=models.BooleanField(db_default=False, default=False, help_text="Routed mode on a WAN gateway: also inspect the site's other networks, including future ones."),
        ),
        migrations.AddField(
            model_name='attachmentpoint',
            name='other_interfaces',
            field=models.JSONField(blank=True, db_default=[], default=list, help_text='Routed mode: further LAN interfaces or VLANs that the system configures, e.g. eth1.20.'),
        ),
        migrations.AddField(
            model_name='attachmentpoint',
            name='skipped_networks',
            field=models.JSONField(blank=True, db_default=[], default=list, help_text='Names of the networks to leave out of that, e.g. guests.'),
        ),
    ]
