from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("chains", "0012_managed_chains")]

    operations = [migrations.AddField("managedchain", "skips_site_chain", models.BooleanField(default=False))]
