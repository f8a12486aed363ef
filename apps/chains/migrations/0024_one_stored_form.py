"""Plans and placements get the keys that REST shows, and chains get the fields that they were stored without."""

from django.db import migrations

RENAMED = {"witness": "message", "replies_meet": "return_nfs", "refused": "rejected"}
OMITTED = {
    "fails_over": False,
    "priority": 0,
    "skips": [],
    "is_one_way": False,
    "keeps_awake": False,
    "instances": 1,
    "attachment": "",
    "copy_of": "",
}


def renamed(content):
    content = {RENAMED.get(name, name): value for name, value in content.items()}
    if content.get("best"):
        content["best"] = renamed(content["best"])
    if "rejected" in content:
        content["rejected"] = [renamed(chain) for chain in content["rejected"]]
    return content


def completed(definition):
    return OMITTED | definition


def convert(apps, schema_editor):
    for model, column, change in (
        ("Plan", "content", renamed),
        ("ChainPlacement", "content", renamed),
        ("Chain", "definition", completed),
        ("ChainRevision", "definition", completed),
    ):
        rows = apps.get_model("chains", model).objects
        for pk, stored in rows.order_by("pk").values_list("pk", column).iterator(chunk_size=500):
            if (changed := change(stored)) != stored:
                rows.filter(pk=pk).update(**{column: changed})


class Migration(migrations.Migration):
    dependencies = [("chains", "0023_blocked_websites")]
    operations = [migrations.RunPython(convert, migrations.RunPython.noop)]
