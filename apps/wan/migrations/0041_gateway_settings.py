"""Gives each branch gateway the uplinks, the Internet access and the QoS classes that its site pairs had."""

from collections import defaultdict

from django.db import migrations

MANAGED = ("local", "headquarters", "off")
INTERNET = ("internet_access", "internet_fallback", "internet_balances", "internet_classes", "internet_targets", "internet_allows_ssh", "measures_rates")
PROVIDER = ("capacity_bps", "upload_bps", "provider", "monthly_gb", "cost_per_gb")
# Managed Internet access rejects these itself, and follows a change of the mode.
NOT_KEPT = {"0.0.0.0/0", "::/0", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "fc00::/7"}


def _united(pairs, name):
    return list(dict.fromkeys(item for pair in pairs for item in getattr(pair, name)))


def _settings(apps):
    pair_model, settings_model = apps.get_model("wan", "SitePair"), apps.get_model("wan", "WanSettings")
    pairs_of, rows, carriers = defaultdict(list), [], []
    for pair in pair_model.objects.order_by("pk"):
        pairs_of[pair.gateway_a_id].append(pair)
    for gateway_id, pairs in pairs_of.items():
        managed = [pair for pair in pairs if pair.internet_access in MANAGED]
        first = min(managed, key=lambda pair: pair.headquarters_rank, default=pairs[0])
        carriers += [pair.pk for pair in pairs if pair == first or (pair.headquarters_rank and first.headquarters_rank)]
        row = settings_model(gateway_id=gateway_id, **{name: getattr(first, name) for name in INTERNET})
        row.internet_access = row.internet_access or "unmanaged"
        row.internet_inbound = _united(managed or pairs, "internet_inbound")[:64]
        row.traffic_classes = _united([first, *pairs], "traffic_classes")
        row.class_matches = _united([first, *pairs], "class_matches")[:64]
        rows.append(row)
    for kept in apps.get_model("wan", "KeptFirewall").objects.exclude(closes_ports=False, inbound=[]):
        if kept.gateway_id not in pairs_of and not pair_model.objects.filter(gateway_b=kept.gateway_id).exists():
            mode = "off" if kept.closes_ports else "unmanaged"  # it has no NAT
            rows.append(settings_model(gateway_id=kept.gateway_id, internet_access=mode, internet_inbound=kept.inbound))
            kept.rejected_prefixes = [each for each in kept.rejected_prefixes if not (kept.closes_ports and each in NOT_KEPT)]
            kept.save(update_fields=["rejected_prefixes"])
    settings_model.objects.bulk_create(rows, batch_size=1000)
    pair_model.objects.filter(pk__in=carriers).update(carries_internet=True)


def _uplinks(apps):
    """An uplink gets the number of its first tunnel, so that open connections keep their marks."""
    uplink_model, link_model = apps.get_model("wan", "Uplink"), apps.get_model("wan", "WanLink")
    tunnels = link_model.objects.filter(pair__carries_internet=True, link__tunnel_port__isnull=False, link__is_trusted=False)
    uplinks = {}
    for row in tunnels.select_related("pair", "link__a", "link__b").order_by("pair_id", "-link__capacity_bps", "link__name"):
        link, gateway_id = row.link, row.pair.gateway_a_id
        end = link.a if link.a.device_id == gateway_id else link.b
        if end.device_id == gateway_id and end.pk not in uplinks:
            values = {name: getattr(link, name) for name in PROVIDER}
            uplinks[end.pk] = uplink_model(gateway_id=gateway_id, interface_id=end.pk, number=link.tunnel_port, report=row.provider_report, **values)
    uplink_model.objects.bulk_create(uplinks.values(), batch_size=1000)


def forwards(apps, editor):
    _settings(apps)
    _uplinks(apps)
    editor.execute("UPDATE wan_sitepair p SET settings_id = s.id FROM wan_wansettings s WHERE s.gateway_id = p.gateway_a_id")
    for column, side in (("uplink_id", "gateway_a_id"), ("hub_uplink_id", "gateway_b_id")):
        editor.execute(
            f"""
            UPDATE wan_wanlink w SET {column} = u.id FROM inventory_link l, wan_sitepair p, wan_uplink u
            WHERE l.id = w.link_id AND l.tunnel_port IS NOT NULL AND NOT l.is_trusted
              AND p.id = w.pair_id AND u.gateway_id = p.{side} AND u.interface_id IN (l.a_id, l.b_id)
            """  # noqa: S608  # of constants
        )


class Migration(migrations.Migration):
    dependencies = [("wan", "0040_uplinks")]

    operations = [migrations.RunPython(forwards)]
