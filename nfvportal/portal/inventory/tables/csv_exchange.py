"""Exports and imports the tables that manifests declare. Every export can be imported unchanged.

Columns are the writable REST fields, with the same validation.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from pkgutil import resolve_name
from typing import Any, NoReturn

from django.db import transaction
from django.db.models import Model, QuerySet
from rest_framework import serializers

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.table_writer import cell_text, write_csv
from nfvportal.common.inputs.tables import Row, Table, TableContent, read_table
from nfvportal.common.inputs.text import is_storable, place
from nfvportal.plugins.registry import registry
from nfvportal.portal.audit.journal import section_of
from nfvportal.portal.inventory.bulk import batch_write, batches, bulk_changes
from nfvportal.portal.inventory.services import Actor
from nfvportal.portal.inventory.tables.table_cells import CellReader, first_error_raised

MAX_ERRORS = 20
CSV_TABLES = registry().csv_tables


@dataclass(frozen=True, slots=True)
class ImportOutcome:
    """What an import did, or would do."""

    created: int
    updated: int
    unchanged: int

    def __str__(self) -> str:
        return f"{self.created} created, {self.updated} updated, {self.unchanged} unchanged"


def columns_of(table: str) -> dict[str, Any]:
    """Return column -> REST field, for what people set."""
    fields = resolve_name(CSV_TABLES[table].serializer)().fields
    return {name: field for name, field in fields.items() if not field.read_only}


def table_rows(table: str) -> QuerySet[Any]:
    """Return all rows of a table, as its CSV has them."""
    rows: QuerySet[Any] = resolve_name(CSV_TABLES[table].rows)()
    return rows


def table_values(table: str, rows: Iterable[Model] | None = None) -> Iterator[dict[str, Any]]:
    """Yield the exported values of rows; of the whole table when none are given."""
    serializer = resolve_name(CSV_TABLES[table].serializer)()
    # REST represents decimals as text, but a spreadsheet needs numbers.
    decimals = [
        name for name, field in columns_of(table).items() if isinstance(field, serializers.DecimalField)
    ]
    for row in table_rows(table) if rows is None else rows:
        data = serializer.to_representation(row)
        yield {**data, **{name: Decimal(data[name]) for name in decimals if data[name]}}


def table_to_csv(table: str, rows: Iterable[Model] | None = None) -> str:
    """Return rows as plain CSV; all of the table when none are given."""
    return write_csv(list(columns_of(table)), table_values(table, rows))


def table_read(table: str, content: TableContent, source: str = "") -> Table:
    """Return the rows of a file for a table; see ``read_table``."""
    return read_table(content, source, columns=columns_of(table), key=CSV_TABLES[table].key, sheet=table)


def table_import(
    *,
    table: str,
    text: TableContent,
    actor: Actor,
    is_dry_run: bool,
    source: str = "",
    progress: Callable[[int, int], None] = lambda done, total: None,
    first: int | None = None,
) -> ImportOutcome:
    """Create or update rows of a table: all or none. Columns that are left out stay as they are.

    The cost depends on the rows in the file, not on the size of the table.

    Args:
        text: CSV text, or the bytes of a workbook.
        actor: who the audit log names.
        is_dry_run: check everything, change nothing.
        source: the file's name, for errors.
        progress: called with (rows done, rows in all).
        first: take only so many rows.

    Raises:
        InvalidInputError: lists up to ``MAX_ERRORS`` faults with line and field; nothing was changed.
    """
    parsed = table_read(table, text, source)
    counts, faults = Counter[str](), list[str]()

    def refuse() -> NoReturn:
        raise InvalidInputError(source or "csv", "nothing was changed: " + "; ".join(faults))

    def reject(row: Row, error: InvalidInputError) -> None:
        faults.append(f"{place('', row.line, error.field)}: {error.limit}")
        if len(faults) >= MAX_ERRORS:
            refuse()

    with bulk_changes():
        importer = _Importer(table, parsed, actor)
        for batch in batches(parsed.rows[:first]):
            counts.update(batch_write(batch, importer.write, reject))
            progress(counts.total() + len(faults), len(parsed.rows))
        if faults:
            refuse()
        if is_dry_run:
            transaction.set_rollback(True)
    return ImportOutcome(counts["created"], counts["updated"], counts["unchanged"])


class _Importer:
    """Creates or updates the rows of one file."""

    def __init__(self, table: str, parsed: Table, actor: Actor) -> None:
        self._table, self._actor = CSV_TABLES[table], actor
        self._serializer = resolve_name(self._table.serializer)()
        self._section: Any = None if self._table.save else section_of(self._serializer.Meta.model, actor)
        self._columns = columns_of(table)
        self._reader = CellReader(self._columns, parsed)
        self._stored = {}
        for entity in table_rows(table).filter(**self._key_filters(parsed)):
            cells = self._cells(entity)
            self._stored[self._key(cells)] = entity.pk, cells

    def write(self, rows: Sequence[Row]) -> list[str]:
        """Create or update rows; return ``created``, ``updated`` or ``unchanged`` for each, in any order.

        Raises:
            InvalidInputError: a field breaks its limit.
        """
        wanted = [change for row in rows if (change := self._differing(row.cells))]
        pks = [pk for pk, _, _ in wanted if pk is not None]
        # What the file does not say stays as it is now, not as it was when the import began.
        current = self._locked(pks)
        if len(current) < len(pks):
            raise InvalidInputError("", "was deleted during this import")
        with first_error_raised():
            saved = self._save([(current.get(str(pk)), body) for pk, _, body in wanted]) if wanted else []
        outcomes = [
            "created" if pk is None else "unchanged" if self._cells(entity) == before else "updated"
            for (pk, before, _), entity in zip(wanted, saved, strict=True)
        ]
        return outcomes + ["unchanged"] * (len(rows) - len(wanted))

    def _differing(self, cells: Mapping[str, str]) -> tuple[Any, dict[str, str], dict[str, Any]] | None:
        """Return the ID and the cells of the stored row, and the request body; ``None`` if nothing would change."""
        pk, before = self._stored.get(self._key(cells), (None, {}))
        if before and all(before[name] == cell for name, cell in cells.items()):
            return None
        body = self._reader.body(cells)
        if before and all(before[name] == cell_text(value) for name, value in body.items()):
            return None
        return pk, before, body

    def _locked(self, pks: Sequence[Any]) -> Mapping[str, Model]:
        rows = self._serializer.Meta.model._default_manager.select_for_update(no_key=True).filter(pk__in=pks)
        return self._section.rows_locked(pks) if self._section else {str(row.pk): row for row in rows}

    def _save(self, changes: Sequence[tuple[Model | None, dict[str, Any]]]) -> list[Model]:
        if self._section:
            return list(self._section.write(changes))
        serializer, save, saved = self._serializer, resolve_name(self._table.save), []
        for entity, body in changes:
            serializer.instance, serializer.partial = entity, entity is not None
            fields = serializer.run_validation(body)
            saved.append(save(entity=entity or serializer.Meta.model(), fields=fields, actor=self._actor))
        return saved

    def _key_filters(self, parsed: Table) -> dict[str, set[str]]:
        """Return lookups that select the stored rows which the file may name."""
        filters = {}
        model_fields = {field.name for field in self._serializer.Meta.model._meta.get_fields()}
        for name in self._table.key:
            field = self._columns[name]
            # PostgreSQL rejects NUL and surrogates in a query; validation reports them.
            keys = {key for row in parsed.rows if is_storable(key := row.cells[name])}
            if field.source in model_fields and isinstance(field, serializers.SlugRelatedField):
                filters[f"{field.source}__{field.slug_field}__in"] = keys
            elif field.source in model_fields and isinstance(field, serializers.CharField):
                filters[f"{field.source}__in"] = keys
        return filters

    def _cells(self, entity: Model) -> dict[str, str]:
        data = self._serializer.to_representation(entity)
        return {name: cell_text(data[name]) for name in self._columns}

    def _key(self, cells: Mapping[str, str]) -> tuple[str, ...]:
        return tuple(cells[name] for name in self._table.key)
