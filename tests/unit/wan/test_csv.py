"""Everything that people enter for a WAN, as CSV: out and in is the same, a branch is a line in each table."""

import pytest

from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pairs_delete
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.tables.csv_exchange import CSV_TABLES, table_import, table_read, table_to_csv

pytestmark = pytest.mark.django_db


def test_every_table_comes_back_as_it_went_out(pair: SitePair) -> None:
    for table in CSV_TABLES:
        text = table_to_csv(table)
        count = len(table_read(table, text).rows)
        assert count > 0
        done = table_import(table=table, text=text, actor=None, is_dry_run=False)
        assert (done.created, done.updated, done.unchanged) == (0, 0, count), table


def test_site_pairs_are_made_from_one_line_each(pair: SitePair) -> None:
    text = table_to_csv("site-pairs")
    assert "index=1;prefix=10.1.1.0/24;is_default=yes index=2;prefix=10.1.2.0/24" in text
    pairs_delete(pairs=[pair], actor=None)
    done = table_import(table="site-pairs", text=text, actor=None, is_dry_run=False)
    assert done.created == 1
    assert table_to_csv("site-pairs") == text
    wrong = text.replace("10.1.2.0/24", "10.1.2.0/99")
    with pytest.raises(
        InvalidInputError, match=r"line 2 virtual_subnets\[1\].prefix.*must be an IPv4 prefix"
    ):
        table_import(table="site-pairs", text=wrong, actor=None, is_dry_run=False)
