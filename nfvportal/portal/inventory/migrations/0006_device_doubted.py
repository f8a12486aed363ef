from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('inventory', '0005_enrolment'),
    ]

    operations = [
        migrations.AddField(
            model_name='device',
            name='doubted_at',
            field=models.DateTimeField(blank=True, editable=False, null=True),
        ),
    ]
