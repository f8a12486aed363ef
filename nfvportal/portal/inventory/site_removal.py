"""Removes a site with all that belongs to it. Apps add their steps through the manifest field ``site_removal``."""

from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass
from functools import partial
from pkgutil import resolve_name
from typing import Any, Final

from django.apps import apps
from django.db import IntegrityError, OperationalError, models
from django.db.models import Q, QuerySet
from psycopg2.errorcodes import DEADLOCK_DETECTED, FOREIGN_KEY_VIOLATION

from nfvportal.plugins import Blocker, Consequence, Deletion, RemovalStep
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.accounts.users import user_list, user_save
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.bulk import bulk_changes
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.inventory.services import entity_delete

ATTEMPTS: Final = 3
USERS_NAMED: Final = 5


@dataclass(frozen=True, slots=True)
class SiteRemoval:
    """The steps that remove a site, in their order. ``machines`` are its enrolled devices."""

    site: str
    steps: list[RemovalStep]
    machines: list[str]

    @property
    def blockers(self) -> list[Blocker]:
        """What prevents the removal."""
        return [step for step in self.steps if isinstance(step, Blocker)]

    def summary(self) -> dict[str, Any]:
        """Return what an administrator confirms, as JSON."""
        deleted: dict[str, list[str]] = {}
        for step in self.steps:
            if isinstance(step, Deletion):
                deleted.setdefault(step.kind, []).append(step.name)
        return {
            "site": self.site,
            "deleted": [{"kind": kind, "names": sorted(names)} for kind, names in sorted(deleted.items())],
            "consequences": [step.text for step in self.steps if isinstance(step, Consequence)],
            "blockers": [asdict(blocker) for blocker in self.blockers],
            "machines": self.machines,
        }


def site_removal_plan(site: Site) -> SiteRemoval:
    """Return what removing a site would do, without changing anything."""
    devices = list(site.devices.select_related("site"))
    ends = list(Interface.objects.filter(device__site=site).values_list("pk", flat=True))
    links = Link.objects.filter(Q(a__in=ends) | Q(b__in=ends))
    steps = [step for function in registry().site_removal for step in resolve_name(function)(site)]
    steps += [*_user_steps(site), *_disabled_roles(devices), *_other_references(site, links)]
    steps += [Deletion("Links", link.name, partial(entity_delete, entity=link)) for link in links]
    steps += [
        Deletion("Devices", device.name, partial(entity_delete, entity=device, even_if_active=True))
        for device in devices
    ]
    return SiteRemoval(site.name, steps, [device.name for device in devices if device.token_hash])


def site_remove(*, site: Site, actor: AnyUser, check: Callable[[dict[str, Any]], None]) -> SiteRemoval:
    """Remove a site in one transaction, and return what was done.

    Args:
        check: gets the current summary, and raises if that is not the one that was confirmed.

    Raises:
        StateConflictError, InvalidInputError: something blocks it; nothing has changed.
    """
    for _ in range(ATTEMPTS):
        try:
            return _remove(site.pk, actor, check)
        except (IntegrityError, OperationalError) as error:
            # Workers keep storing what the site's devices report.
            if getattr(error.__cause__, "pgcode", "") not in (DEADLOCK_DETECTED, FOREIGN_KEY_VIOLATION):
                raise
    raise StateConflictError(f"{site.name} was being changed at the same time; try again")


def _remove(site_id: int, actor: AnyUser, check: Callable[[dict[str, Any]], None]) -> SiteRemoval:
    with bulk_changes():
        site = Site.objects.select_for_update().filter(pk=site_id).first()
        if site is None:
            raise StateConflictError("the site has already been removed")
        list(site.devices.select_for_update().values_list("pk"))  # nothing new can refer to them now
        removal = site_removal_plan(site)
        summary = removal.summary()
        check(summary)
        if removal.blockers:
            raise StateConflictError(" ".join(blocker.text for blocker in removal.blockers))
        for step in removal.steps:
            if not isinstance(step, Blocker) and step.run:
                step.run(actor=actor)
        entity_delete(entity=site, actor=actor)
        audit_record(
            actor=actor, action="inventory.site_remove", subject=site.name, before=summary, after=None
        )
    return removal


def _user_steps(site: Site) -> Iterator[RemovalStep]:
    for user in user_list().filter(site_limits__site=site).order_by("username"):
        if others := [limit.site for limit in user.site_limits.all() if limit.site != site]:
            save = partial(user_save, user=user, fields={"sites": others})
            yield Consequence(f"The user {user} stays restricted to their other sites.", save)
        else:
            yield Blocker(
                f"The user {user} is restricted to this site, and would see all sites without it. "
                "Give the user another site, or delete the account."
            )


def _disabled_roles(devices: list[Device]) -> Iterator[Blocker]:
    """A disabled app cannot tell what it has at the site, or update other sites."""
    for device in devices:
        if roles := ", ".join(sorted(set(device.roles) - SPECS.keys())):
            text = f"{device} has roles of a disabled app: {roles}. Enable the app, or remove these roles."
            yield Blocker(text, device.get_absolute_url())


def _other_references(site: Site, links: QuerySet[Link]) -> Iterator[Blocker]:
    """Name the rows that protect the site's inventory, of apps that are disabled or have no ``site_removal``."""
    handled = ("nfvportal.", *(f"{app.django_app}." for app in registry().apps.values() if app.site_removal))
    doomed: dict[object, QuerySet[Any]] = {
        Site: Site.objects.filter(pk=site.pk),
        Device: site.devices.all(),
        Interface: Interface.objects.filter(device__site=site),
        Link: links,
    }
    for model in (model for model in apps.get_models() if not model.__module__.startswith(handled)):
        references = [
            Q(**{f"{field.name}__in": doomed[field.related_model]})
            for field in model._meta.fields
            if field.related_model in doomed
            and getattr(field.remote_field, "on_delete", None) in (models.PROTECT, models.RESTRICT)
        ]
        if references:
            for row in model._default_manager.filter(Q(*references, _connector=Q.OR))[:USERS_NAMED]:
                yield Blocker(
                    f"The {model._meta.verbose_name} {row} of the app {model._meta.app_label} uses this site. "
                    "Delete it first, or enable the app if it is disabled."
                )
