"""Export, diff and apply of the configuration."""

import time
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from django.db import OperationalError, connection, transaction

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.base.bulk_sql import is_lock_conflict
from nfvportal.portal.config.bundle import VERSION, Bundle, bundle_of, printable, unknown_section
from nfvportal.portal.config.engine import Options, Run, sections_for
from nfvportal.portal.config.entries import key_of, stored_data
from nfvportal.portal.config.outcome import ConfigError, Outcome, Problem, key_name
from nfvportal.portal.config.references import with_references
from nfvportal.portal.config.section import Actor, Data, Key, Section, SystemActor
from nfvportal.portal.inventory.bulk import bulk_changes

LOCK: Final = 0x6E667663  # "nfvc"
_LOCK_RETRY_S: Final = 0.2
_CONFLICT_RETRIES: Final = 2
_AUDITED_CHANGES: Final = 100


def config_export(sections: Collection[str] = ()) -> Data:
    """Return the given sections, or all, as a document. Equal configurations give equal documents.

    Raises:
        InvalidInputError: a section is unknown, or two different objects have the same key.
    """
    for name in sections:
        if name not in registry().config_sections:
            raise InvalidInputError(printable(name), unknown_section(name))
    is_outermost = not connection.in_atomic_block
    with transaction.atomic():
        if is_outermost:  # one snapshot, so that no object refers to one that is missing
            with connection.cursor() as cursor:
                cursor.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        chosen = [each for each in sections_for(SystemActor("")) if not sections or each.name in sections]
        return {"version": VERSION, **{section.name: _exported(section) for section in chosen}}


def _exported(section: Section) -> list[Data]:
    objects: dict[Key, Data] = {}
    for row in filter(section.is_exported, section.rows()):
        data = stored_data(section, row)
        key = key_of(section, data)
        if objects.setdefault(key, data) != data:
            cause = f"two objects have this {', '.join(section.key)}; change or delete one of them"
            raise InvalidInputError(f"{section.name} {key_name(key)}", cause)
    return [with_references(section, key, objects[key]) for key in sorted(objects)]


def config_try_lock() -> bool:
    """Take the lock that serialises diffs and applies until the transaction ends, unless another one holds it."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_try_advisory_xact_lock(%s)", [LOCK])
        return bool(cursor.fetchone()[0])


def config_lock(waiting: Callable[[], None] = lambda: None) -> None:
    """Wait for that lock. ``waiting`` is called between attempts and may raise to give up."""
    while not config_try_lock():
        waiting()
        time.sleep(_LOCK_RETRY_S)


def config_apply(
    document: Mapping[str, Any] | Bundle,
    *,
    actor: Actor | str,
    prune: bool = False,
    prune_only: Mapping[str, Collection[Key]] | None = None,
    force: bool = False,
    source: str = "",
    digest: str = "",
    progress: Callable[[int, int], None] | None = None,
    is_dry_run: bool = False,
) -> Outcome:
    """Make the configuration match a document: completely, or not at all. Omitted fields and sections stay as they are.

    Args:
        actor: a user, or a name for the audit log.
        prune: also delete the objects that the document's sections do not list.
        prune_only: prune only among these keys of these sections, whether or not the document has the section.
        force: allow pruning most of a large section.
        source: where the document came from, for the audit log.
        digest: fail unless the changes are those of the diff that had this ``Outcome.digest``.
        progress: called within the transaction with (objects done, total); may raise to cancel.
        is_dry_run: roll everything back; see ``config_diff``.

    Raises:
        ConfigError: nothing was changed.
    """
    bundle = document if isinstance(document, Bundle) else bundle_of(document)
    acting: Actor = SystemActor(actor) if isinstance(actor, str) else actor
    options = Options(
        is_dry_run=is_dry_run, prune=prune, prune_only=prune_only, force=force, progress=progress
    )
    # A file locks rows in its own order and workers in that of their keys, so PostgreSQL may have to end either.
    for _ in range(_CONFLICT_RETRIES):
        try:
            return _apply(bundle, acting, options, source, digest)
        except OperationalError as error:
            if not is_lock_conflict(error):
                raise
    return _apply(bundle, acting, options, source, digest)


def _apply(bundle: Bundle, acting: Actor, options: Options, source: str, digest: str) -> Outcome:
    with transaction.atomic():
        config_lock(lambda: options.progress(0, 1) if options.progress else None)
        with journal(acting, via="file", title=printable(source)) as recorder, bulk_changes():
            outcome = Run(bundle, acting, options).execute()
            # An object that only seemed to differ was saved and rolled back, but its deferred work would remain.
            transaction.set_rollback(not outcome.changes)
        outcome.warnings += recorder.warnings
        if digest and digest != outcome.digest():
            raise ConfigError([Problem(message="the changes differ from the preview; preview them again")])
        if options.is_dry_run:
            transaction.set_rollback(True)
        elif outcome.changes:
            _audit(outcome, acting, source)
    return outcome


def config_diff(document: Mapping[str, Any] | Bundle, **options: Any) -> Outcome:
    """Return what ``config_apply`` would change with the same arguments. It runs the same code and rolls back."""
    return config_apply(document, **options, is_dry_run=True)


def _audit(outcome: Outcome, actor: Actor, source: str) -> None:
    """Record the apply as a whole; the services have recorded each object."""
    changes = [
        f"{change.action} {change.section} {change.name}"
        + (f" ({', '.join(change.after or ())})" if change.action == "update" else "")
        for change in outcome.changes[:_AUDITED_CHANGES]
    ]
    after = {**outcome.counts(), "changes": changes}
    audit_record(actor=actor, action="config.apply", subject=printable(source), before=None, after=after)
