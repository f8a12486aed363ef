"""Rule sets and overrides of signatures: what administrators and operators change."""

import hashlib
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from django.contrib.auth.models import User
from django.db import transaction

from apps.chains.formats.definition import slug
from apps.chains.formats.rule_set_file import ReadRules, read_rule_set
from apps.chains.models import Chain, RuleSet, RuleSetVersion, SignatureOverride
from apps.chains.selectors.rule_sets import JOB, chains_using, running_jobs, version_list
from apps.chains.services.chains import Actor, name_of
from apps.chains.services.holds import hold_reasons
from apps.chains.specs import SERVER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.desired_states import roles_mark
from nfvportal.portal.inventory.services import row_save, with_fields
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.services import job_start
from nfvportal.portal.notices.webhooks import webhook_check

RULE_SET_FIELDS: Final = ("name", "url", "fetch_every_h", "stage_size", "pause_s")
OVERRIDE_FIELDS: Final = ("sid", "action", "chain", "note")
VERSIONS_KEPT: Final = 5


def host_of(url: str) -> str:
    """Return the part of a URL that anybody may see: its path often holds a subscription code."""
    return urlsplit(url).hostname or ""


def key_of(rule_set: RuleSet) -> str:
    """Return the key of a rule set's alarm."""
    return f"rule_set:{rule_set.pk}"


@recorded("row")
def rule_set_save(row: RuleSet, fields: Mapping[str, Any], actor: Actor) -> RuleSet:
    """Create or change a rule set. A new URL is fetched within a minute.

    Raises:
        InvalidInputError: names the field.
    """
    name = slug("name", fields.get("name", row.name))
    if row.pk and name != row.name and (users := chains_using(row.name)):
        raise InvalidInputError("name", f"cannot be changed while {users[0]} uses the rule set")
    if fields.get("url", row.url) != row.url:
        if fields["url"]:
            webhook_check(fields["url"])
        fields = {**fields, "fetched_at": None, "error": "", "validators": {}}
        alarms_clear_where(about=key_of(row))
    row_save(with_fields(row, fields), fields)
    return row


@recorded("row")
def rule_set_delete(row: RuleSet, actor: Actor) -> None:
    """Delete a rule set with its versions. Raises ``InvalidInputError`` if a chain uses it."""
    if users := chains_using(row.name):
        raise InvalidInputError(
            "", f"{row.name} is used by {', '.join(users[:5])}; edit and deploy those first"
        )
    alarms_clear_where(about=key_of(row))
    row.delete()


def rule_set_upload(*, row: RuleSet, data: bytes, source: str, user: User) -> Job:
    """Store a file as a new version, and start its rollout. Raises as ``read_rule_set`` and ``rollout_start`` do."""
    rules = read_rule_set(data, source)
    with transaction.atomic():
        return rollout_start(row=row, version=version_store(row, rules, source, user), user=user)


def version_store(row: RuleSet, rules: ReadRules, source: str, actor: Actor) -> RuleSetVersion:
    """Return the version with these rules, and delete the oldest ones that are not in use."""
    with transaction.atomic():
        row = RuleSet.objects.select_for_update().get(pk=row.pk)
        version, _ = version_list().get_or_create(
            rule_set=row,
            sha256=hashlib.sha256(rules.content).hexdigest(),
            defaults={**rules._asdict(), "source": source[:200], "created_by": name_of(actor)},
        )
        old = set(row.versions.values_list("pk", flat=True)[VERSIONS_KEPT:])
        version_list().filter(pk__in=old - {version.pk, row.current_id, row.candidate_id}).delete()
    return version


@transaction.atomic
def rollout_start(*, row: RuleSet, version: RuleSetVersion | None, user: User | None) -> Job:
    """Start the job that rolls out a version, or that first fetches one.

    Raises:
        InvalidInputError: there is no URL to fetch from.
        StateConflictError: another job of the rule set is running, or changes are on hold.
    """
    RuleSet.objects.select_for_update().get(pk=row.pk)
    if version is None and not row.url:
        raise InvalidInputError("url", "is not set, so there is nothing to fetch")
    if running_jobs().filter(params__id=row.pk).exists():
        raise StateConflictError(f"an update of {row.name} is in progress; wait for it or cancel its job")
    if reasons := hold_reasons():
        raise StateConflictError(f"chain changes are on hold: {'; '.join(reasons)}")
    params = {"rule_set": row.name, "id": row.pk, "version": version.pk if version else None}
    return job_start(kind=JOB, params=params, user=user)


@recorded("row")
def override_save(row: SignatureOverride, fields: Mapping[str, Any], actor: Actor) -> SignatureOverride:
    """Create or change an override; the servers reload their rules.

    Raises:
        InvalidInputError: names the field.
    """
    sid, chain = fields.get("sid", row.sid), fields.get("chain", row.chain)
    if chain != "*" and not Chain.objects.filter(name=chain).exists():
        raise InvalidInputError("chain", "must be the name of a chain, or * for all chains")
    if other := SignatureOverride.objects.filter(sid=sid, chain=chain).exclude(pk=row.pk).first():
        raise InvalidInputError("sid", f"{other} already has an override")
    row_save(with_fields(row, fields), fields)
    roles_mark(SERVER_ROLE)
    return row


@recorded("row")
def override_delete(row: SignatureOverride, actor: Actor) -> None:
    """Give a signature its rule's action again."""
    row.delete()
    roles_mark(SERVER_ROLE)
