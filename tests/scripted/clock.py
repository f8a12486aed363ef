"""One clock for Python, PostgreSQL and the expiry of Valkey's keys. It stands still until it is moved."""

import time
from contextlib import contextmanager
from unittest.mock import patch

import time_machine
from django.db import connection

from nfvportal.portal.runtime.health.heartbeats import valkey

# A sequence has the same value in all transactions.
FUNCTIONS = """
    CREATE SCHEMA clock;
    CREATE SEQUENCE clock.now_us;
    CREATE FUNCTION clock.now() RETURNS timestamptz STABLE LANGUAGE sql
        AS $$ SELECT timestamptz 'epoch' + last_value * interval '1 microsecond' FROM clock.now_us $$;
    CREATE FUNCTION clock.statement_timestamp() RETURNS timestamptz STABLE LANGUAGE sql AS 'SELECT clock.now()';
"""
DEFAULTS = """
    SELECT adrelid::regclass::text, attname FROM pg_attrdef JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum)
    WHERE pg_get_expr(adbin, adrelid) = 'statement_timestamp()'
"""
AGE_KEYS = """
    for _, key in ipairs(redis.call('KEYS', '*')) do
        local left = redis.call('PTTL', key)
        if left >= 0 then redis.call('PEXPIRE', key, left - ARGV[1]) end
    end
"""


class Clock:
    def __init__(self, traveller, now_s):
        self._traveller, self.now_s = traveller, now_s
        self.tick()

    def tick(self):
        """Pass a moment, so that what happens next has a later time."""
        self._set(self.now_s + 0.0001)

    def move_to(self, at_s):
        if at_s > self.now_s:
            valkey().eval(AGE_KEYS, 0, round(1000 * (at_s - self.now_s)))
            self._set(at_s)

    def _set(self, at_s):
        self.now_s = at_s
        self._traveller.move_to(at_s)
        with connection.cursor() as cursor:
            cursor.execute("SELECT setval('clock.now_us', %s)", [round(at_s * 1e6)])


@contextmanager
def stopped_clock():
    """Yield a clock that begins at the next full hour. The test must be free to commit."""
    start_s = (time.time() // 3600 + 1) * 3600
    behind_s = time.time() - time.monotonic()
    with _database_follows(), time_machine.travel(start_s, tick=False) as traveller:
        clock = Clock(traveller, start_s)
        with patch.object(time, "monotonic", lambda: clock.now_s - behind_s):
            yield clock


@contextmanager
def _database_follows():
    """Put our functions before PostgreSQL's own, in new sessions and in the defaults of columns."""

    def use(schema, path):
        commands = [
            f"ALTER TABLE {table} ALTER {column} SET DEFAULT {schema}.statement_timestamp()"
            for table, column in columns
        ]
        commands.append(f'ALTER DATABASE "{connection.settings_dict["NAME"]}" SET search_path TO {path}')
        commands.append(f"SET search_path TO {path}")
        return "; ".join(commands)

    with connection.cursor() as cursor:
        cursor.execute(DEFAULTS)
        columns = cursor.fetchall()
        cursor.execute(FUNCTIONS + use("clock", "public, clock, pg_catalog"))
    try:
        yield
    finally:
        with connection.cursor() as cursor:
            cursor.execute(use("pg_catalog", "public") + "; DROP SCHEMA clock CASCADE")
