"""The inverse of a change set."""

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Any, Final

from django.contrib.auth.models import User
from django.core.exceptions import PermissionDenied
from django.forms import Textarea
from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.document_syntax import field_name
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.config.changes.diffs import MAX_SHOWN, Differ
from nfvportal.portal.config.changes.edits import Applied, edits_apply, keeps_secret, row_by_key
from nfvportal.portal.config.changes.fields import label_of
from nfvportal.portal.config.changes.forms import UNSEEN, ChangeForm
from nfvportal.portal.config.changes.selectors import record_list
from nfvportal.portal.config.masks import masks_replaced, snapshot
from nfvportal.portal.config.models import IRREVERSIBLE, ChangeRecord, ChangeSet
from nfvportal.portal.config.outcome import ConfigError, Problem
from nfvportal.portal.config.section import Data, Edit, FieldPath, section_named
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start
from nfvportal.portal.notices.words import names_line
from nfvportal.portal.web.pages.widgets import SecretField

# A larger change set is reverted by a job.
MAX_INLINE: Final = 100
_INVERSE: Final = {"create": "delete", "update": "update", "delete": "create"}


def may_revert(row: ChangeSet, user: AnyUser) -> bool:
    """Whether a user may change all objects of a change set."""
    if row.records.count() != record_list(user).filter(change_set=row).count():
        return False
    names = row.records.order_by().values_list("section", flat=True).distinct()
    return all(section_named(name, user).may_write(user) for name in names)


def revert_obstacle(records: Iterable[ChangeRecord]) -> str:
    """Return what to do instead, if one of the records cannot be reverted."""
    return next((IRREVERSIBLE[each.action] for each in records if each.action in IRREVERSIBLE), "")


class Revert:
    """Plans and applies a revert.

    Attributes:
        secrets: a label for each secret that must be given again, by an ID.
        losses: what will not return, as sentences.

    Raises:
        PermissionDenied: see ``may_revert``.
    """

    def __init__(self, row: ChangeSet, user: AnyUser) -> None:
        if not may_revert(row, user):
            raise PermissionDenied("you may not change all objects of this change")
        self.row, self._user, self.records = row, user, list(row.records.all())
        self._sections = {name: section_named(name, user) for name in {each.section for each in self.records}}
        self.secrets: dict[str, str] = {}
        for record in self.records:
            self._values(record, {})
        self.losses = []
        for name, section in sorted(self._sections.items()):
            gone = [str(each) for each in self.records if (each.section, each.action) == (name, "delete")]
            if gone and section.loses:
                self.losses.append(
                    f"The {section.noun} {names_line(gone)} returns without its {section.loses}."
                )

    @cached_property
    def _rows(self) -> dict[tuple[str, str], Any]:
        return {
            (name, str(each.pk)): each
            for name, section in self._sections.items()
            for each in section.rows().filter(
                pk__in=[one.object_id for one in self.records if one.section == name]
            )
        }

    @property
    def is_large(self) -> bool:
        """Whether it needs a job, which cannot take secrets."""
        return len(self.records) > MAX_INLINE and not self.secrets

    def outline(self) -> Applied:
        """Return the inverse without trying it."""
        self._check()
        return Applied(
            [
                ChangeRecord(
                    section=each.section,
                    key=each.key,
                    action=_INVERSE[each.action],
                    before=each.after,
                    after=each.before,
                )
                for each in self.records
            ]
        )

    def start(self) -> Job:
        """Start the job of a large revert."""
        self._check()
        assert isinstance(self._user, User)
        return job_start(kind="config.revert", params={"change": self.row.pk}, user=self._user)

    def apply(self, secrets: Mapping[str, str], confirmed: str, *, waits: bool = False) -> Applied:
        """Revert, or return the preview unless ``confirmed`` is its digest.

        Raises:
            InvalidInputError: a later change conflicts, or a secret is missing.
        """
        self._check()
        if missing := next((name for name in self.secrets if not secrets.get(name)), ""):
            raise InvalidInputError(missing, f"{self.secrets[missing]} must be given again")
        edits = [edit for record in self.records if (edit := self._inverse(record, secrets))]
        deleted = {(edit.section, str(edit.pk)) for edit in edits if edit.values is None}

        def accept(applied: Applied) -> bool:
            for each in applied.records:
                is_asked = (each.section, each.object_id) in deleted
                if each.action == "delete" and not (is_asked or section_named(each.section, None).is_implied):
                    raise _conflict(each, "was added later and would be deleted too")
            if applied.change_set:
                ChangeSet.objects.filter(pk=applied.change_set.pk).update(reverts=self.row)
            return confirmed in (UNSEEN, applied.digest)

        return edits_apply(edits, self._user, title=f"Revert of {self.row}", accept=accept, waits=waits)

    def _check(self) -> None:
        if advice := revert_obstacle(self.records):
            raise InvalidInputError("", advice)
        if self.row.job and self.row.job.finished_at is None:
            raise InvalidInputError("", "This change is still being rolled out. Cancel its job first.")

    def _row_of(self, record: ChangeRecord) -> Any:
        """An object that was deleted and restored has another primary key."""
        return self._rows.get((record.section, record.object_id)) or row_by_key(
            self._sections[record.section], record.key
        )

    def _inverse(self, record: ChangeRecord, secrets: Mapping[str, str]) -> Edit | None:
        section = self._sections[record.section]
        if record.action == "delete":
            return Edit(record.section, None, self._values(record, secrets))
        row = self._row_of(record)
        if record.action == "create":
            seen = {name: value for name, value in record.after.items() if name not in section.learned}
            return Edit(record.section, row.pk, None, seen, is_undo=True) if row else None
        if row is None:
            raise _conflict(record, "has been deleted since")
        return Edit(
            record.section, row.pk, section.reverted(row, self._values(record, secrets)), record.after
        )

    def _values(self, record: ChangeRecord, secrets: Mapping[str, str]) -> Data:
        """Return the former values, and note the secrets that they need."""
        section = self._sections[record.section]
        values = {
            name: value
            for name, value in record.before.items()
            if name in section.fields
            and (value or name not in section.secrets or (value == "" and section.fields[name].allow_blank))
        }

        def ask(path: FieldPath) -> str:
            name = "-".join(map(str, ("secret", record.pk, *path)))
            self.secrets[name] = f"{label_of(section, field_name(path))} of {section.noun} {record}"
            return secrets.get(name, "")

        def secret(path: FieldPath, mask: str) -> str:
            row = self._row_of(record) if record.action == "update" else None
            return (
                mask
                if row and keeps_secret(section, snapshot(section, row), values, path, mask)
                else ask(path)
            )

        found = masks_replaced(values, secret)
        # The service takes such a secret to another address only if it is given again.
        if (
            record.action == "update"
            and not values.keys().isdisjoint(section.bound_to)
            and (row := self._row_of(record))
        ):
            stored = snapshot(section, row)
            found |= {
                name: ask((name,))
                for name in section.bound_secrets
                if stored.get(name) and name not in record.before
            }
        return found


def _conflict(record: ChangeRecord, message: str) -> ConfigError:
    return ConfigError([Problem(section=record.section, name=str(record), message=message)])


def revert_run(job: JobHandle) -> dict[str, Any]:
    """The job ``config.revert``. One transaction does it all, so a second attempt finds it done or untouched."""
    row = ChangeSet.objects.filter(pk=job.params["change"]).first()
    if row is None or job.user is None:
        raise InvalidInputError("", "the change or the user no longer exists")
    job.progress(0.0, f"Reverting {row.records.count():,} objects")
    done = row.reversals.first() if job.attempt > 1 else None
    done = done or Revert(row, job.user).apply({}, UNSEEN, waits=True).change_set
    job.progress(1.0, "Reverted")
    return {"links": [{"label": "Changes", "url": (done or row).get_absolute_url()}]}


class RevertForm(ChangeForm):
    """Previews a revert, and asks for its secrets."""

    always_previews = True
    confirm = submit = "Revert"
    success = "Reverted."
    manual = "changes.md#revert-a-change"

    def __init__(self, data: QueryDict | None, revert: Revert) -> None:
        super().__init__(data)
        self._revert, self.notices = revert, revert.losses
        self.heading, self.back = f"Revert {revert.row}", revert.row.get_absolute_url()
        for name, label in revert.secrets.items():
            is_pem = name.endswith("_key")
            self.fields[name] = SecretField(
                label=label, strip=False, widget=Textarea({"rows": 3}) if is_pem else None
            )
        if revert.is_large:
            self.intro = (
                "A job does this large revert. If it finds a later change in the way, it changes nothing."
            )
        if revert.secrets:
            self.intro = "Change records hold no secrets, so enter these again."
            self.outline = list(map(Differ(), revert.outline().records[:MAX_SHOWN]))

    def apply(self, user: AnyUser, confirmed: str) -> Applied:
        """Revert at once, or start the job."""
        if not self._revert.is_large:
            return self._revert.apply(self.cleaned_data, UNSEEN if self.fields else confirmed)
        applied = self._revert.outline()
        applied.is_saved = confirmed == applied.digest
        return applied

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Show the job of a large revert."""
        return (
            redirect("job", self._revert.start().pk)
            if self._revert.is_large
            else super().done(request, applied)
        )

    def show_problem(self, problem: Problem) -> None:
        """Also link to the later changes of the object."""
        super().show_problem(problem)
        for record in self._revert.records:
            if (record.section, str(record)) == (problem.section, problem.name):
                self.page_links = [
                    (
                        f"Later changes of {record}",
                        f"/config/changes/?section={record.section}&object={record.object_id}",
                    )
                ]
