"""The totals of links by month. Packing fills them; until then, reports add up the hours."""

from django.db import migrations

FORWARD = """
CREATE TABLE wan_linkmonth (
    wan_link_id bigint NOT NULL, month timestamptz NOT NULL, until timestamptz NOT NULL,
    heard_count integer, rtt_count integer, rtt_sum double precision, loss_count integer, loss_sum double precision,
    rx_sum double precision, tx_sum double precision, rtt_ms_max real, busiest_bps double precision,
    PRIMARY KEY (month, wan_link_id)
) WITH (fillfactor = 50);
"""


class Migration(migrations.Migration):
    dependencies = [("wan", "0048_delegated_ipv6")]

    operations = [migrations.RunSQL(FORWARD, "DROP TABLE wan_linkmonth;")]
