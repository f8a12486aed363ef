from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("slices", "0002_assurance")]

    operations = [migrations.AddField("slice", "skips_site_chain", models.BooleanField(default=False))]
