"""Tables as CSV, for spreadsheets and scripts: what is exported can be imported unchanged.

Columns are the fields that people set over REST, with the same checks. A list is written with spaces between its items,
rows within a row as ``index=1;prefix=10.1.1.0/24 index=2;prefix=10.1.2.0/24``.
"""

import csv
import io
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pkgutil import resolve_name
from typing import Any

from django.db import connection, transaction
from django.db.models import Model, QuerySet
from rest_framework import serializers

from nfvportal.inventory.services import Actor
from nfvportal.lib.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.rest.problems import field_errors

MAX_ROWS = 10_000
MAX_ERRORS = 20
# A spreadsheet takes a text that begins so for a formula; ours begins with a quote then, as one does by hand.
RISKY_STARTS = ("=", "+", "-", "@", "\t", "\r", "'")
LISTS = (serializers.ListField, serializers.ManyRelatedField, serializers.JSONField)
WORDS = {True: "yes", False: "no", None: ""}
Cells = dict[str, str]


CSV_TABLES = registry().csv_tables


@dataclass(frozen=True, slots=True)
class ImportOutcome:
    """What an import did, or would do."""

    created: int
    updated: int
    unchanged: int


def columns_of(table: str) -> dict[str, Any]:
    """Return column -> REST field, for what people set."""
    fields = resolve_name(CSV_TABLES[table].serializer)().fields
    return {name: field for name, field in fields.items() if not field.read_only}


def table_rows(table: str) -> QuerySet[Any]:
    """Return all rows of a table, as its CSV has them."""
    rows: QuerySet[Any] = resolve_name(CSV_TABLES[table].rows)()
    return rows


def table_to_csv(table: str, rows: Iterable[Model] | None = None) -> str:
    """Return rows as CSV; all of the table when none are given."""
    serializer = resolve_name(CSV_TABLES[table].serializer)
    found = table_rows(table) if rows is None else rows
    return rows_to_csv(columns_of(table), (serializer(row).data for row in found))


def rows_to_csv(columns: Iterable[str], rows: Iterable[Mapping[str, Any]]) -> str:
    """Return some columns of rows as CSV, safe to open in a spreadsheet."""
    out = io.StringIO()
    names = list(columns)
    writer = csv.DictWriter(out, names)
    writer.writeheader()
    writer.writerows(_cells(row, names) for row in rows)
    return out.getvalue()


def _cells(row: Mapping[str, Any], columns: Iterable[str]) -> Cells:
    return {name: _cell(row[name]) for name in columns}


def _cell(value: Any) -> str:
    if isinstance(value, str):
        return f"'{value}" if value.startswith(RISKY_STARTS) else value
    if isinstance(value, list):
        return " ".join(_cell(item) for item in value)
    if isinstance(value, dict):
        return ";".join(f"{name}={_cell(item)}" for name, item in value.items() if item not in (None, False))
    return WORDS[value] if value is None or isinstance(value, bool) else str(value)


def cell_value(field: Any, cell: str) -> Any:
    """Return a cell as REST would send it."""
    if isinstance(field, serializers.ListSerializer):
        return [dict(part.partition("=")[::2] for part in item.split(";")) for item in cell.split()]
    if isinstance(field, LISTS):
        return cell.split()
    if not cell and field.allow_null:
        return None
    return cell[1:] if cell.startswith("'") and cell[1:].startswith(RISKY_STARTS) else cell


def csv_rows(text: str, columns: Iterable[str], key: Iterable[str]) -> list[tuple[int, Cells]]:
    """Return the rows of a CSV text, each with the number of the line that it ends on.

    Raises:
        InvalidInputError: a column is missing, unknown or there twice, a row has another number of fields than the
            header, or there are too many rows; names the line.
    """
    reader = csv.DictReader(io.StringIO(text.removeprefix("\ufeff"), newline=""))
    try:
        header = tuple(reader.fieldnames or ())
        _check_header(header, tuple(columns), tuple(key))
        rows: list[tuple[int, Cells]] = []
        for row in reader:
            if None in row or None in row.values():
                raise InvalidInputError(f"line {reader.line_num}", f"must have {len(header)} columns")
            rows.append((reader.line_num, row))
            if len(rows) > MAX_ROWS:
                raise InvalidInputError("rows", f"must be at most {MAX_ROWS} in one import")
    except csv.Error as error:
        raise InvalidInputError(f"line {reader.line_num + 1}", f"is not CSV: {error}") from error
    return rows


def _check_header(header: tuple[str, ...], columns: tuple[str, ...], key: tuple[str, ...]) -> None:
    known = f"known: {', '.join(columns)}"
    if missing := [name for name in key if name not in header]:
        raise InvalidInputError("header", f"the columns {', '.join(missing)} are missing; {known}")
    if unknown := [name for name in header if name not in columns]:
        raise InvalidInputError("header", f"unknown columns {', '.join(map(repr, unknown))[:200]}; {known}")
    if len(set(header)) < len(header):
        raise InvalidInputError("header", "must not contain a column twice")


def table_import(
    *,
    table: str,
    text: str,
    actor: Actor,
    is_dry_run: bool,
    progress: Callable[[int, int], None] = lambda done, total: None,
) -> ImportOutcome:
    """Create or update rows of a table from CSV: all or none. Columns that are left out stay as they are.

    Args:
        actor: who the audit log names.
        is_dry_run: check everything, change nothing.
        progress: called with (rows done, rows in all).

    Raises:
        InvalidInputError: lists up to ``MAX_ERRORS`` faults with line and field; nothing was changed.
    """
    columns, key = columns_of(table), CSV_TABLES[table].key
    rows = csv_rows(text, columns, key)
    counts = {"created": 0, "updated": 0, "unchanged": 0}
    faults: list[str] = []
    with transaction.atomic():
        importer = _Importer(table, actor)
        for index, (line, cells) in enumerate(rows):
            try:
                counts[importer.take(cells)] += 1
            except InvalidInputError as error:
                faults.append(f"line {line} {error}")
                if len(faults) >= MAX_ERRORS:
                    break
            progress(index + 1, len(rows))
        if faults:
            raise InvalidInputError("csv", "nothing was changed: " + "; ".join(faults))
        if is_dry_run:
            transaction.set_rollback(True)
        else:
            written_tables_analyze()
    return ImportOutcome(**counts)


def written_tables_analyze() -> None:
    """Let Postgres count the rows of the tables that this transaction wrote.

    It does so by itself, but up to a minute later. Until then it may take two hundred new branches for none, and join
    tables in an order that takes minutes.
    """
    with connection.cursor() as cursor:
        cursor.execute("SELECT relid::regclass::text FROM pg_stat_xact_user_tables WHERE n_tup_ins > 0")
        for (table,) in cursor.fetchall():
            cursor.execute(f"ANALYZE {table}")


class _Importer:
    """Takes rows one by one into a table."""

    def __init__(self, table: str, actor: Actor) -> None:
        self._table, self._actor = CSV_TABLES[table], actor
        self._serializer, self._save = resolve_name(self._table.serializer), resolve_name(self._table.save)
        self._columns = columns_of(table)
        self._known = {self._name(self._cells(row)): row for row in resolve_name(self._table.rows)()}

    def take(self, cells: Cells) -> str:
        """Create or update one row; return ``created``, ``updated`` or ``unchanged``.

        Raises:
            InvalidInputError: a field breaks its limit.
        """
        entity = self._known.get(self._name(cells))
        if entity is not None:
            if self._is_same(entity, cells):
                return "unchanged"
            # What the file does not say stays as it is now, not as it was when the import began.
            entity.refresh_from_db(from_queryset=type(entity)._default_manager.select_for_update())
        data = {name: cell_value(self._columns[name], cell) for name, cell in cells.items()}
        checked = self._serializer(entity, data=data, partial=entity is not None)
        if not checked.is_valid():
            error = next(iter(field_errors("", checked.errors)))
            raise InvalidInputError(error["field"], error["limit"])
        saved = self._save(
            entity=entity or self._serializer.Meta.model(), fields=checked.validated_data, actor=self._actor
        )
        self._known[self._name(cells)] = saved
        return "created" if entity is None else "updated"

    def _cells(self, row: Model) -> Cells:
        return _cells(self._serializer(row).data, self._columns)

    def _is_same(self, row: Model, cells: Cells) -> bool:
        held = self._cells(row)
        return all(held[name] == cell for name, cell in cells.items())

    def _name(self, cells: Cells) -> tuple[str, ...]:
        return tuple(cells[name] for name in self._table.key)
