"""The requests that an undo would restore state ``skips_site_chain``, which early ones were stored without."""

from django.db import migrations


def requests_complete(apps, schema_editor):
    runs = apps.get_model("interfaces", "ActionRun").objects.filter(action__startswith="slices.")
    for run in runs.exclude(undo_input=None).iterator():
        for name in ("before", "after"):
            if request := (run.undo_input or {}).get(name):
                request.setdefault("skips_site_chain", False)
        run.save(update_fields=["undo_input"])


class Migration(migrations.Migration):
    dependencies = [("slices", "0004_explicit_defaults"), ("interfaces", "0002_sealed_inputs")]
    operations = [migrations.RunPython(requests_complete, migrations.RunPython.noop)]
