from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("cluster", "0015_p4_switch"),
    ]

    operations = [
        migrations.AddField(
            model_name="cluster",
            name="reported_id",
            field=models.CharField(blank=True, editable=False, max_length=100),
        ),
    ]
