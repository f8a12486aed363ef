"""Chains: create, change, delete, restore. Every version is kept."""

from collections.abc import Callable, Sequence
from typing import cast

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db import IntegrityError, transaction
from django.utils import timezone

from apps.chains.formats.definition import (
    Definition,
    KnownType,
    NfJson,
    chain_of,
    definition_parse,
    with_defaults,
)
from apps.chains.formats.websites import URL_FILTER, new_lines_check
from apps.chains.mapping import definition_of, known_types
from apps.chains.models import OPEN_STATUSES, Chain, ChainRevision, ManagedChain, SignatureOverride
from apps.chains.selectors import chain_get
from apps.chains.selectors.nf_reports import params_check
from apps.chains.services.analysis import types_of
from apps.chains.services.announcements import announce_chain, announce_removed
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import (
    hidden_fields,
    with_kept_secrets,
    with_sealed_secrets,
    without_secrets,
)
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record

Actor = AbstractBaseUser | AnonymousUser | None
# Called with the locked row before anything is written; raises when it is not the version that the caller read.
Check = Callable[[Chain], None]


@recorded()
def chain_create(*, definition: Definition, actor: Actor, note: str = "") -> Chain:
    """Store a new chain as version 1.

    Raises:
        InvalidInputError: the name is taken, or a type is not in the catalogue.
    """
    definition = definition_completed(definition)
    definition_check(definition)
    try:
        with transaction.atomic():
            row = Chain.objects.create(
                name=definition["name"],
                title=definition["title"],
                definition=with_sealed_secrets(definition),
                updated_at=timezone.now(),
                updated_by=name_of(actor),
            )
    except IntegrityError as error:
        raise InvalidInputError(
            "name", f"must be unique; chain {definition['name']} already exists"
        ) from error
    _revision_add(row, actor, note or "created")
    audit_record(
        actor=actor, action="chains.chain_create", subject=row.name, before=None, after=row.definition
    )
    announce_chain(row)
    return chain_get(row.name)


@recorded(lambda name, **_: Chain.objects.filter(name=name))
def chain_update(
    *,
    name: str,
    definition: Definition,
    actor: Actor,
    check: Check | None = None,
    note: str = "",
    owner: str = "",
) -> Chain:
    """Store a new version of a chain; what is deployed stays until a plan of the new version is applied.

    Raises:
        Http404: there is no such chain.
        InvalidInputError: the name differs, a type is not in the catalogue, or another ``owner`` manages the chain.
    """
    if definition["name"] != name:
        raise InvalidInputError("name", f"cannot be changed from {name}; create a new chain instead")
    row = _locked(name, owner)
    if check is not None:
        check(row)
    before = definition_of(row)
    definition = definition_completed(_with_known_secrets(definition, before), before["nfs"])
    definition_check(definition, before["nfs"])
    if before == definition:
        return chain_get(name)
    row.definition, row.title = with_sealed_secrets(definition), definition["title"]
    row.version += 1
    row.updated_at, row.updated_by = timezone.now(), name_of(actor)
    row.save(update_fields=["definition", "title", "version", "updated_at", "updated_by"])
    _revision_add(row, actor, note)
    audit_record(actor=actor, action="chains.chain_update", subject=name, before=before, after=row.definition)
    announce_chain(row)
    return chain_get(name)


@recorded(lambda name, **_: Chain.objects.filter(name=name))
def chain_restore(*, name: str, version: int, actor: Actor, check: Check | None = None) -> Chain:
    """Make an earlier version the newest again.

    Raises:
        Http404: there is no such chain.
        InvalidInputError: it has no such version.
    """
    revision = ChainRevision.objects.filter(chain__name=chain_get(name).name, version=version).first()
    if revision is None:
        raise InvalidInputError("version", f"must be one of the versions of {name}")
    definition = definition_parse(definition_of(revision))
    return chain_update(
        name=name, definition=definition, actor=actor, check=check, note=f"version {version} restored"
    )


@recorded(lambda name, **_: Chain.objects.filter(name=name))
def chain_delete(*, name: str, actor: Actor, check: Check | None = None, owner: str = "") -> None:
    """Delete a chain with its history.

    Raises:
        Http404: there is no such chain.
        InvalidInputError: it is deployed, or another ``owner`` manages it.
    """
    row = _locked(name, owner)
    if check is not None:
        check(row)
    if row.deployments.filter(status__in=OPEN_STATUSES).exists():
        raise InvalidInputError("", f"{name} is deployed; undeploy it first")
    before = row.definition
    row.deployments.all().delete()
    SignatureOverride.objects.filter(chain=name).delete()
    row.delete()
    audit_record(actor=actor, action="chains.chain_delete", subject=name, before=before, after=None)
    announce_removed(name)


def definition_completed(definition: Definition, stored: Sequence[NfJson] = ()) -> Definition:
    """Return a chain as it is stored; see ``with_defaults``."""
    return with_defaults(definition, known_types(types_of(definition)), stored)


def definition_check(definition: Definition, stored: Sequence[NfJson] = ()) -> None:
    """Refuse what the catalogue does not know, and settings that an implementation would refuse.

    Settings that are left out altogether may follow later: a chain can be drawn and planned before all are known.
    ``stored`` has the NFs of its previous version.

    Raises:
        InvalidInputError: naming the field and the limit.
    """
    types = known_types(types_of(definition))
    chain_of(definition, types)
    for index, nf in enumerate(definition["nfs"]):
        known = types[nf["type"]]
        if not _has_only_defaults(nf, known):
            params_check(f"nfs[{index}]", known.implementation, nf["params"])
        if known.implementation == URL_FILTER:
            before = next((each["params"] for each in stored if each["name"] == nf["name"]), {})
            new_lines_check(f"nfs[{index}].params.blocked", nf["params"], before)


def _has_only_defaults(nf: NfJson, known: KnownType) -> bool:
    """Whether an NF has only the parameters that it started with. Its switches may have been turned off."""
    defaults = known.default_params
    return all(
        name in defaults and (value is False or value == defaults[name])
        for name, value in nf["params"].items()
    )


def _with_known_secrets(definition: Definition, before: Definition) -> Definition:
    """Return a chain with the secrets that its editor never saw.

    Raises:
        InvalidInputError: an NF with a new name or type has the placeholder of a removed one's secret, or a
            changed item of a list has a placeholder.
    """
    known = {(nf["name"], nf["type"]): nf["params"] for nf in before["nfs"]}
    removed = known.keys() - {(nf["name"], nf["type"]) for nf in definition["nfs"]}
    for index, nf in enumerate(definition["nfs"]):
        restored = (with_kept_secrets(nf["params"], known[key]) for key in removed)
        if (nf["name"], nf["type"]) not in known and any(params != nf["params"] for params in restored):
            raise InvalidInputError(
                f"nfs[{index}].params", "its secrets must be given again when its name or type changes"
            )
    nfs = [
        {**nf, "params": with_kept_secrets(nf["params"], known.get((nf["name"], nf["type"])))}
        for nf in definition["nfs"]
    ]
    for index, (nf, kept) in enumerate(zip(definition["nfs"], nfs, strict=True)):
        _refuse_placeholders(f"nfs[{index}].params", kept["params"], known.get((nf["name"], nf["type"])))
    return cast(Definition, {**definition, "nfs": nfs})


def _refuse_placeholders(field: str, params: object, stored: object) -> None:
    """Refuse a placeholder that would be saved in the place of a stored secret."""
    unresolved = hidden_fields(field, params)
    # A stored secret may itself be the placeholder's word.
    if len(unresolved) > len(hidden_fields(field, stored)) and without_secrets(stored) != stored:
        raise InvalidInputError(max(unresolved), "is only the placeholder of a secret; give the secret again")


def name_of(actor: Actor) -> str:
    """Return who did it, empty for the portal itself."""
    return actor.get_username() if actor is not None else ""


def _locked(name: str, owner: str) -> Chain:
    if other := ManagedChain.objects.filter(chain=chain_get(name)).exclude(owner=owner).first():
        raise InvalidInputError("", f"{name} is managed by {other.owner}; change or delete it there")
    return Chain.objects.select_for_update().get(name=name)


def _revision_add(row: Chain, actor: Actor, note: str) -> None:
    ChainRevision.objects.create(
        chain=row,
        version=row.version,
        title=row.title,
        definition=row.definition,
        note=note[:200],
        created_by=name_of(actor),
    )
