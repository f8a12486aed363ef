"""A firewall rule needs an action, and nftables rules now also filter replies. Stored slices state what they had."""

from copy import deepcopy

from django.db import migrations


def explicit(request, implementations):
    request = deepcopy(request)
    for function in request.get("functions") or ():
        implementation, params = implementations.get(function["type"]), function.get("params", {})
        if implementation == "nftables" and "drop" in str(params.get("ruleset")):
            params.setdefault("both_directions", False)
        rules = params.get("rules") if implementation == "firewall" else None
        for rule in rules if isinstance(rules, list) else ():
            if isinstance(rule, dict):
                rule.setdefault("action", "allow")
    return request


def defaults_write(apps, schema_editor):
    implementations = dict(apps.get_model("chains", "NfType").objects.values_list("slug", "implementation"))
    for row in apps.get_model("slices", "Slice").objects.all():
        row.functions = explicit({"functions": row.functions}, implementations)["functions"]
        if row.previous:
            row.previous["request"] = explicit(row.previous["request"], implementations)
        row.save(update_fields=["functions", "previous"])
    for record in apps.get_model("config", "ChangeRecord").objects.filter(section="slices.slices"):
        record.before = explicit(record.before, implementations)
        record.after = explicit(record.after, implementations)
        record.save(update_fields=["before", "after"])


class Migration(migrations.Migration):
    dependencies = [("slices", "0003_skips_site_chain"), ("chains", "0001_initial"), ("config", "0003_changes")]
    operations = [migrations.RunPython(defaults_write, migrations.RunPython.noop)]
