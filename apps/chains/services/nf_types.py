"""The catalogue: types of network functions that people add and change."""

import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from django.db import IntegrityError, transaction
from django.http import Http404

from apps.chains.engine.appliances import IMPLEMENTATIONS, PARAMETERS
from apps.chains.engine.profiles import UNDECLARED
from apps.chains.formats.definition import service_parse, type_slug
from apps.chains.formats.plan_json import profile_parse, profile_to_json
from apps.chains.mapping import declared_profile
from apps.chains.models import Appliance, Chain, NfType
from apps.chains.selectors.nf_reports import installed_types
from apps.chains.services.chains import Actor, name_of
from nfvportal.common.checks import fields_of, object_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.services import with_fields

Check = Callable[[NfType], None]
FIELDS = ("slug", "title", "description", "profile", "service", "provenance", "implementation")
SERVICE_DEFAULT = {"mean_us": 10.0, "scv": 1.0, "is_waiting": False}


def nf_type_parse(data: object, *, is_partial: bool = False) -> dict[str, Any]:
    """Return the fields of a type, checked; of a partial change, only those given.

    Raises:
        InvalidInputError: naming the field and the limit.
    """
    required = () if is_partial else ("slug", "title")
    fields = fields_of("", data, required=required, optional=tuple(n for n in FIELDS if n not in required))
    checks: dict[str, Callable[[object], Any]] = {
        "slug": lambda value: type_slug("slug", value),
        "title": lambda value: text_of("title", value, 100, 1),
        "description": lambda value: text_of("description", value, 2000),
        "profile": lambda value: profile_to_json(profile_parse("profile", value)),
        "service": lambda value: service_parse("service", value),
        "provenance": lambda value: text_of("provenance", value, 300),
        "implementation": _implementation,
    }
    parsed = {name: checks[name](value) for name, value in fields.items()}
    if not is_partial:
        parsed.setdefault("service", dict(SERVICE_DEFAULT))
        parsed.setdefault("profile", profile_to_json(UNDECLARED))
    return parsed


@recorded()
def nf_type_create(*, fields: Mapping[str, Any], actor: Actor) -> NfType:
    """Store a new type.

    Raises:
        InvalidInputError: the slug is taken.
    """
    try:
        with transaction.atomic():
            declaration = _declaration(fields.get("implementation", ""))
            row = NfType(**fields, declaration=declaration, updated_by=name_of(actor))
            row.profile = declared_profile(row) or row.profile
            row.save(force_insert=True)
    except IntegrityError as error:
        raise InvalidInputError("slug", f"must be unique; type {fields['slug']} already exists") from error
    return row


@recorded(lambda slug, **_: NfType.objects.filter(slug=slug))
def nf_type_update(
    *, slug: str, fields: Mapping[str, Any], actor: Actor, check: Check | None = None
) -> NfType:
    """Change a type; plans that exist keep the profile they were made from.

    The profile of a package or an installed manifest stays the one that it declares.

    Raises:
        Http404: there is no such type.
        InvalidInputError: the slug would change, which chains refer to.
    """
    if fields.get("slug", slug) != slug:
        raise InvalidInputError("slug", f"cannot be changed from {slug}; create a new type instead")
    row = _locked(slug)
    if check is not None:
        check(row)
    is_replaced = fields.get("implementation", row.implementation) != row.implementation
    if is_replaced and Appliance.objects.filter(nf_type=slug).exists():
        raise InvalidInputError("implementation", f"follows from the kind of the appliance {slug}")
    before = nf_type_edited(row)
    with_fields(row, fields)
    row.declaration = _declaration(row.implementation)
    row.profile = declared_profile(row) or row.profile
    if nf_type_edited(row) == before:
        return row
    row.version += 1
    row.updated_by = name_of(actor)
    row.save(update_fields=[*fields, "profile", "declaration", "version", "updated_by", "updated_at"])
    return row


@recorded(lambda slug, **_: NfType.objects.filter(slug=slug))
def nf_type_delete(*, slug: str, actor: Actor, check: Check | None = None) -> None:
    """Delete a type that no chain uses; those that come with the portal stay.

    Raises:
        Http404: there is no such type.
        InvalidInputError: it is built in or installed on a server, or a chain uses it.
    """
    row = _locked(slug)
    if check is not None:
        check(row)
    if row.is_builtin:
        raise InvalidInputError("", f"{slug} is built in; it can be edited but not deleted")
    if servers := servers_declaring(row):
        raise InvalidInputError("", f"{slug} is installed on {', '.join(servers[:5])}; uninstall it first")
    if appliance := Appliance.objects.filter(nf_type=slug).first():
        raise InvalidInputError(
            "", f"{slug} is the type of the appliance {appliance.name}; delete that first"
        )
    users = Chain.objects.filter(definition__nfs__contains=[{"type": slug}]).values_list("name", flat=True)
    if users:
        raise InvalidInputError("", f"{slug} is used by {', '.join(users[:5])}; edit those chains first")
    row.delete()


def profiles_follow(rows: Iterable[NfType]) -> None:
    """Give the types of packages and installed manifests the profiles that they declare."""
    for row in rows:
        if declared_profile(row) not in (None, row.profile):
            nf_type_update(slug=row.slug, fields={}, actor=None)


def declared_fields(name: str, declaration: str) -> dict[str, Any]:
    """Return the fields of the type that a declaration describes. Raises ``ValueError`` if it is invalid."""
    declared = object_of("declaration", json.loads(declaration))
    return nf_type_parse({key: declared.get(key) for key in FIELDS} | {"slug": name, "implementation": name})


def is_discovered(row: NfType) -> bool:
    """Whether a server's report put a type into the catalogue."""
    return row.implementation == row.slug and declared_profile(row) is not None


def servers_declaring(row: NfType) -> list[str]:
    """Return the servers whose packages or manifests put this type into the catalogue."""
    servers = installed_types() if row.declaration and row.implementation == row.slug else []
    return [server["name"] for server in servers if any(one["name"] == row.slug for one in server["types"])]


def appliance_declaration() -> str:
    """Return the declaration of an appliance's type. It has no profile: users declare that."""
    return json.dumps({"parameters": PARAMETERS})


def _declaration(implementation: str) -> str:
    """Return the declaration that all types with an implementation share."""
    if implementation in IMPLEMENTATIONS:
        return appliance_declaration()
    return (
        NfType.objects.filter(implementation=implementation).values_list("declaration", flat=True).first()
        or ""
    )


def _implementation(value: object) -> str:
    return type_slug("implementation", value) if value != "" else ""


def _locked(slug: str) -> NfType:
    row = NfType.objects.select_for_update().filter(slug=slug).first()
    if row is None:
        raise Http404(f"NF type {slug} does not exist")
    return row


def nf_type_edited(row: NfType) -> dict[str, Any]:
    """Return the fields that people edit."""
    return {name: getattr(row, name) for name in FIELDS}
