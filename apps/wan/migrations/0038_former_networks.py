from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("wan", "0037_gateway_firewall")]
    operations = [migrations.AddField("keptfirewall", "former_networks", models.JSONField(default=list))]
