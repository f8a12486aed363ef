"""The defaults became the safe ones. Whatever relied on a former default states it, and so behaves as before."""

import json
from copy import deepcopy

from django.db import migrations, models

FORMER = {
    "load_balancer": {"checks_backends": False},
    "monitor": {"both_directions": False},
    "nftables": {"both_directions": False},
    "rate_limiter": {"both_directions": False},
    "url_filter": {"blocks_quic": False},
}
FORMER_OF_SURICATA = {"applies_to_open_flows": False, "drop_severity": "none"}


def former_defaults(nf_type):
    properties = (json.loads(nf_type.declaration or "{}").get("parameters") or {}).get("properties", {})
    if not nf_type.profile.get("drops"):
        return FORMER.get(nf_type.implementation, {})
    if nf_type.implementation in ("suricata_ids", "suricata_ips", "suricata_inline_ids"):
        return FORMER_OF_SURICATA
    if "signature_actions" in properties:
        declared = [name for name in FORMER_OF_SURICATA if "default" in properties.get(name, ())]
        return {name: properties[name]["default"] for name in declared}
    return FORMER.get(nf_type.implementation, {})


class Types:
    def __init__(self, rows):
        self.defaults = {row.slug: former_defaults(row) for row in rows}
        self.firewalls = {row.slug for row in rows if row.implementation == "firewall"}

    def implied(self, chain):
        return [
            [nf["name"], name]
            for nf in chain["nfs"]
            for name in (*self.defaults.get(nf["type"], ()), "is_mptcp_aware")
            if name not in nf and name not in nf["params"]
        ]

    def explicit(self, chain):
        chain = deepcopy(chain)
        for nf in chain.get("nfs") or ():
            nf.setdefault("is_mptcp_aware", False)
            nf["params"] = self.defaults.get(nf["type"], {}) | nf["params"]
            self.actions_add(nf)
        return chain

    def actions_add(self, nf):
        params = nf.get("params") if isinstance(nf, dict) and nf.get("type") in self.firewalls else None
        rules = params.get("rules") if isinstance(params, dict) else None
        for rule in rules if isinstance(rules, list) else ():
            if isinstance(rule, dict):
                rule.setdefault("action", "allow")


def defaults_write(apps, schema_editor):
    types = Types(list(apps.get_model("chains", "NfType").objects.all()))
    chains = apps.get_model("chains", "Chain").objects
    for pk, definition in chains.values_list("pk", "definition").iterator(chunk_size=500):
        chains.filter(pk=pk).update(implied_params=types.implied(definition))
    records = apps.get_model("config", "ChangeRecord").objects.filter(section="chains.chains")
    for rows, column in (
        (chains, "definition"),
        (apps.get_model("chains", "ChainRevision").objects, "definition"),
        (apps.get_model("chains", "Plan").objects, "inputs"),
        (records, "before"),
        (records, "after"),
    ):
        for pk, stored in rows.order_by("pk").values_list("pk", column).iterator(chunk_size=500):
            if (explicit := types.explicit(stored)) != stored:
                rows.filter(pk=pk).update(**{column: explicit})
    for rule in apps.get_model("automation", "Rule").objects.filter(action="chains.ensure"):
        functions = rule.arguments.get("functions")
        for function in functions if isinstance(functions, list) else ():
            types.actions_add(function)
        rule.save(update_fields=["arguments"])


class Migration(migrations.Migration):
    dependencies = [("chains", "0021_end_alarms_about_old_agents"), ("automation", "0001_initial"), ("config", "0003_changes")]
    operations = [
        migrations.AlterField(
            model_name="attachmentpoint",
            name="covers_all_networks",
            field=models.BooleanField(
                db_default=True,
                default=True,
                help_text="Routed mode on a WAN gateway: also inspect the site's other networks, including future ones.",
            ),
        ),
        migrations.AddField(
            model_name="chain", name="implied_params", field=models.JSONField(db_default=[], default=list)
        ),
        migrations.RunPython(defaults_write, migrations.RunPython.noop),
    ]
