from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('wan', '0035_pair_defaults'),
    ]

    operations = [
        migrations.AddField(
            model_name='linklatest',
            name='mean_loss_ratio',
            field=models.FloatField(null=True),
        ),
        migrations.AddField(
            model_name='peerloss',
            name='forwarded_until',
            field=models.DateTimeField(null=True),
        ),
        migrations.AddField(
            model_name='peerloss',
            name='has_forwarded',
            field=models.BooleanField(db_default=False, default=False),
        ),
        migrations.AlterField(
            model_name='lansettings',
            name='blocked_hosts',
            field=models.JSONField(blank=True, db_default=[], default=list, help_text='No traffic passes from or to them. MAC addresses, or IP addresses for hosts behind a router.'),
        ),
    ]
