"""Who may what: roles, and the sites that a person is limited to. The one place that compares them.

Django's groups hold who has which role. Who is limited to some sites is refused everything, but for what says
``by_site`` and shows only rows of ``within_sites``: a page, endpoint or topic that forgets it opens to nobody.
"""

from collections.abc import Callable
from functools import partial, wraps
from typing import Concatenate, ParamSpec, TypeVar
from urllib.parse import urlsplit

from django.apps import apps
from django.contrib.auth.decorators import login_required
from django.contrib.auth.models import AbstractBaseUser, AnonymousUser, User
from django.core.exceptions import PermissionDenied
from django.db.models import Model, Q, QuerySet
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect
from django.urls import Resolver404, resolve

from nfvportal.plugins import NavItem, UserRole
from nfvportal.plugins.registry import registry

P = ParamSpec("P")
M = TypeVar("M", bound=Model)
AnyUser = AbstractBaseUser | AnonymousUser


Role = UserRole
RANK = {role: rank for rank, role in enumerate(Role, 1)}


def role_of(user: AnyUser) -> Role | None:
    """Return the highest role of a user; ``None`` for strangers and users without a group. One query per object."""
    if not isinstance(user, User) or not user.is_active:
        return None
    return Role.ADMIN if user.is_superuser else _rights_of(user)[0]


def sites_of(user: AnyUser | None) -> frozenset[int] | None:
    """Return the ids of the sites that a user is limited to; ``None``: no limit. No query after ``role_of``."""
    if not isinstance(user, User) or user.is_superuser:
        return None
    return _rights_of(user)[1] or None


def _rights_of(user: User) -> tuple[Role | None, frozenset[int]]:
    """Return role and sites of a user who is no superuser, kept for the life of one request."""
    cached: tuple[Role | None, frozenset[int]]
    try:
        cached = user._nfv_rights  # type: ignore[attr-defined]
    except AttributeError:
        rows = list(User.objects.filter(pk=user.pk).values_list("groups__name", "site_limits__site"))
        names = {name for name, _ in rows}
        role = max((role for role in Role if role.value in names), key=RANK.__getitem__, default=None)
        cached = role, frozenset(site for _, site in rows if site is not None)
        user._nfv_rights = cached  # type: ignore[attr-defined]
    return cached


def has_role(user: AnyUser, minimum: Role, *, by_site: bool = False) -> bool:
    """Whether the user's role is ``minimum`` or above.

    Args:
        by_site: what is asked for shows and changes only what is within the user's sites.
    """
    role = role_of(user)
    return role is not None and RANK[role] >= RANK[minimum] and (by_site or sites_of(user) is None)


def within_sites(rows: QuerySet[M], user: AnyUser | None, *paths: str, device: str = "") -> QuerySet[M]:
    """Return the rows that a user may see.

    Args:
        paths: fields that lead to a site; one within the user's sites will do. Without any and without ``device``, who
            is limited sees nothing.
        device: a column with the id of a device, likewise.
    """
    sites = sites_of(user)
    if sites is None:
        return rows
    allowed = Q(*((f"{path}__in", sites) for path in paths), _connector=Q.OR) if paths else Q(pk__in=())
    if device:
        devices = apps.get_model("inventory", "Device")._default_manager.filter(site__in=sites)
        allowed |= Q((f"{device}__in", devices.values("pk")))
    return rows.filter(allowed)


def personal_pages() -> list[NavItem]:
    """Return the pages that apps have for each user, including members."""
    return [page for app in registry().apps.values() for page in app.personal_pages]


def role_required(
    minimum: Role, *, by_site: bool = False
) -> Callable[
    [Callable[Concatenate[HttpRequest, P], HttpResponse]], Callable[Concatenate[HttpRequest, P], HttpResponse]
]:
    """Guard a page: strangers go to the login, users below ``minimum`` get 403. See ``has_role``."""

    def decorate(
        view: Callable[Concatenate[HttpRequest, P], HttpResponse],
    ) -> Callable[Concatenate[HttpRequest, P], HttpResponse]:
        @login_required
        @wraps(view)
        def guarded(request: HttpRequest, *args: P.args, **kwargs: P.kwargs) -> HttpResponse:
            if not has_role(request.user, minimum, by_site=by_site):
                if (
                    request.path == "/"
                    and role_of(request.user) == Role.MEMBER
                    and (pages := personal_pages())
                ):
                    return redirect(pages[0].url)
                if request.path == "/" and sites_of(request.user) is not None:
                    return redirect("devices")  # the start page is about the whole network
                raise PermissionDenied(f"this requires the role {minimum.value}")
            return view(request, *args, **kwargs)

        guarded.__dict__["admits"] = partial(has_role, minimum=minimum, by_site=by_site)
        return guarded  # type: ignore[return-value]  # login_required forgets the parameters

    return decorate


def may_open(url: str, user: AnyUser) -> bool:
    """Whether the ``role_required`` of a page admits a user."""
    try:
        view = resolve(urlsplit(url).path).func
    except Resolver404:
        return False
    return not hasattr(view, "admits") or bool(view.admits(user))
