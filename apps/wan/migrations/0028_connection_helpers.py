from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('wan', '0027_portal_wide_targets'),
    ]

    operations = [
        migrations.AddField(
            model_name='lansettings',
            name='connection_helpers',
            field=models.JSONField(blank=True, db_default=[], default=list, help_text='Any of ftp, tftp, sip and pptp. A helper lets hosts open ports: enable only those that you need.'),
        ),
    ]
