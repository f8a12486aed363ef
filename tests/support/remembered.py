"""Set-ups that many tests of a file repeat. The first test runs one, and the next get a copy of its rows."""

import copy
import os
from functools import wraps
from time import monotonic

from django.core.cache import cache
from django.db import connection

from tests.support.tables import table_names

# The rows hold times, and those of a set-up must be recent.
MAX_AGE_S = 20


def remembered(set_up):
    """Decorate a function whose only effect is on the database, and depends only on the rows that it finds."""
    results = {}

    @wraps(set_up)
    def run(*args, **kwargs):
        if not connection.in_atomic_block:  # a commit has further effects
            return set_up(*args, **kwargs)
        before = _rows()
        key = (os.environ["PYTEST_CURRENT_TEST"].partition("::")[0], *before.items())
        if key in results and monotonic() < results[key][0]:
            _, after, result = results[key]
            _replace({table: rows for table, rows in after.items() if rows != before[table]})
            cache.clear()  # the same IDs return
            return copy.deepcopy(result)
        result = set_up(*args, **kwargs)
        results.clear()
        results[key] = (monotonic() + MAX_AGE_S, _rows(), copy.deepcopy(result))
        return result

    return run


def _rows():
    """Return the rows of each table, as JSON."""
    queries = (f"SELECT '{name}', json_agg(t ORDER BY t::text)::text FROM {name} t" for name in table_names())
    with connection.cursor() as cursor:
        cursor.execute(" UNION ALL ".join(queries))
        return dict(sorted(cursor.fetchall()))


def _replace(tables):
    with connection.cursor() as cursor:
        cursor.execute("SET LOCAL session_replication_role = replica")  # rows may come and go in any order
        for table, rows in tables.items():
            cursor.execute(
                f"DELETE FROM {table}; INSERT INTO {table} SELECT * FROM json_populate_recordset(NULL::{table}, %s)",
                [rows],
            )
        cursor.execute("RESET session_replication_role")
