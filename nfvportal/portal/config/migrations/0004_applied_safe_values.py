from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("config", "0003_changes")]

    operations = [
        migrations.CreateModel(
            name="AppliedSafeValues",
            fields=[("name", models.CharField(max_length=200, primary_key=True, serialize=False))],
        ),
    ]
