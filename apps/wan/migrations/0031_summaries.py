"""Summaries of agents, and packed minutes. The task ``wan.rollup`` packs the existing minutes."""

from django.db import migrations, models

ADDED = ("jitter_ms_avg", "rtt_ms_min", "rx_bps_min", "rx_bps_max", "tx_bps_min", "tx_bps_max")
ARRAYS = {
    **dict.fromkeys(("minutes", "sample_count"), "smallint"),
    **dict.fromkeys(("rtt_ms_avg", "rtt_ms_max", "loss_ratio_avg", *ADDED), "real"),
    **dict.fromkeys(("rx_bps_avg", "tx_bps_avg"), "double precision"),
}
# Two rows fill a page. MAIN keeps them there, and out of a TOAST table with its index.
FORWARD = f"""
ALTER TABLE wan_linkminute {"".join(f"ADD {name} real, " for name in ADDED)} ADD is_summary boolean NOT NULL DEFAULT false;
ALTER TABLE wan_linkhour ADD jitter_ms_avg real;
CREATE TABLE wan_minutepack (
    wan_link_id bigint NOT NULL, hour timestamptz NOT NULL,
    {", ".join(f"{name} {kind}[] NOT NULL" for name, kind in ARRAYS.items())}
) PARTITION BY RANGE (hour);
ALTER TABLE wan_minutepack {", ".join(f"ALTER {name} SET STORAGE MAIN" for name in ARRAYS)};
"""
BACKWARD = f"""
ALTER TABLE wan_linkminute {"".join(f"DROP {name}, " for name in ADDED)} DROP is_summary;
ALTER TABLE wan_linkhour DROP jitter_ms_avg;
INSERT INTO wan_linkminute
SELECT wan_link_id, hour + unnest(minutes) * interval '1 minute', unnest(rtt_ms_avg), unnest(rtt_ms_max),
       unnest(loss_ratio_avg), unnest(rx_bps_avg), unnest(tx_bps_avg), unnest(sample_count)
FROM wan_minutepack ON CONFLICT DO NOTHING;
DROP TABLE wan_minutepack;
"""  # noqa: S608  # constants


class Migration(migrations.Migration):

    dependencies = [
        ('wan', '0030_changes'),
    ]

    operations = [
        migrations.RunSQL(FORWARD, BACKWARD),
        migrations.AddField(
            model_name='failoverevent',
            name='cost_due_at',
            field=models.DateTimeField(blank=True, db_index=True, null=True),
        ),
        migrations.AddField(
            model_name='linklatest',
            name='interval_s',
            field=models.FloatField(null=True),
        ),
        migrations.AddField(
            model_name='sitepair',
            name='has_fast_samples',
            field=models.BooleanField(db_default=False, default=False, help_text='Also while the site is not watched and has no incident. Uses up to 3.5 GB of traffic a month.', verbose_name='always send fast samples'),
        ),
    ]
