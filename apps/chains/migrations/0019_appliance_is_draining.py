from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("chains", "0018_rule_set_validators"),
    ]

    operations = [
        migrations.AddField(
            model_name="appliance",
            name="is_draining",
            field=models.BooleanField(
                default=False,
                help_text="It gets no new connections while another instance is healthy.",
                verbose_name="drain",
            ),
        ),
    ]
