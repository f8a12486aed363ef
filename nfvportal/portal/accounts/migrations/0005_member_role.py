"""The group that holds the role member."""

from django.db import migrations


def make_group(apps, editor):
    apps.get_model("auth", "Group").objects.get_or_create(name="member")


class Migration(migrations.Migration):
    dependencies = [("accounts", "0004_site_limits")]
    operations = [migrations.RunPython(make_group, migrations.RunPython.noop)]
