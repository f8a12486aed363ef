from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("wan", "0032_timeline")]

    operations = [
        migrations.AddField(
            model_name="lansettings",
            name="blocked_hosts",
            field=models.JSONField(
                blank=True,
                db_default=[],
                default=list,
                help_text="They open no connections. MAC addresses, or IP addresses for hosts behind a router.",
            ),
        ),
    ]
