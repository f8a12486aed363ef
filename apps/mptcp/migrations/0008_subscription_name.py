from django.db import migrations, models



class Migration(migrations.Migration):
    dependencies = [("mptcp", "0007_standard_terms")]
    operations = [
        migrations.AddField("subscription", "name", models.CharField(max_length=64, null=True)),
        migrations.RunSQL("UPDATE mptcp_subscription SET name = 'webhook-' || id", migrations.RunSQL.noop),
        migrations.AlterField(
            "subscription",
            "name",
            models.CharField(max_length=64, unique=True, default=str),
        ),
    ]
