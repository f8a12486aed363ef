"""Failed logins are counted per client, not per name alone."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("accounts", "0002_roles")]
    operations = [
        migrations.RemoveIndex(model_name="loginattempt", name="attempt_by_user"),
        migrations.RenameField(model_name="loginattempt", old_name="address", new_name="client"),
        migrations.AddIndex(
            model_name="loginattempt", index=models.Index(fields=["client", "at"], name="attempt_by_client")
        ),
    ]
