from django.db import migrations, models


def keep_portal_relays(apps, schema_editor):
    """Existing clusters opt in, except controllers: the portal's relay comes too late for them."""
    clusters = apps.get_model("cluster", "Cluster").objects
    clusters.exclude(kind__in=("opendaylight", "atomix", "onos")).update(prepares_relays=False)


class Migration(migrations.Migration):
    dependencies = [
        ("cluster", "0016_reported_id"),
    ]

    operations = [
        migrations.AddField(
            model_name="cluster",
            name="prepares_relays",
            field=models.BooleanField(default=True, editable=False),
        ),
        migrations.AddField(
            model_name="clustermember",
            name="shards",
            field=models.JSONField(default=dict, editable=False),
        ),
        migrations.AddField(
            model_name="memberreport",
            name="detours",
            field=models.JSONField(default=dict),
        ),
        migrations.AlterField(
            model_name="cluster",
            name="kind",
            field=models.CharField(
                choices=[
                    ("etcd", "etcd"),
                    ("ovsdb", "OVSDB (OVN, Open vSwitch)"),
                    ("onos", "ONOS (untested on a real controller)"),
                    ("atomix", "Atomix, the Raft store of ONOS"),
                    ("opendaylight", "OpenDaylight"),
                    ("raft", "Network-assisted Raft (experimental)"),
                ],
                default="etcd",
                max_length=20,
            ),
        ),
        migrations.RunPython(keep_portal_relays, migrations.RunPython.noop),
    ]
