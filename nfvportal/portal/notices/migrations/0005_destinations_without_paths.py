import re

from django.db import migrations


def shorten(apps, schema_editor):
    """Keep only scheme and host: the user and the path may hold a token."""
    for row in apps.get_model("notices", "Recipient").objects.only("address_shown"):
        found = re.match(r"(\w+://)?(?:[^/?#]*@)?([^/?#]*)", row.address_shown)
        row.address_shown = f"{found[1] or ''}{found[2]}"
        row.save(update_fields=["address_shown"])


class Migration(migrations.Migration):
    dependencies = [("notices", "0004_changes")]

    operations = [migrations.RunPython(shorten, migrations.RunPython.noop)]
