"""The banner that pages show while JIT kernels compile on this host."""

from typing import Any, TypedDict

from django.http import HttpRequest, HttpResponse, JsonResponse
from django.views.decorators.cache import never_cache
from django.views.decorators.http import require_safe

from nfvportal.datapath.plane.jit.progress import progress_of
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import Role, role_required


class RunningBuild(TypedDict):
    """The build of one kernel set. ``title`` is its app's; ``total`` is 0 while it starts."""

    title: str
    done: int
    total: int


def running_builds() -> list[RunningBuild]:
    """Return the running builds of the platform and the enabled apps. Reads one small file per kernel set."""
    return [
        RunningBuild(title=app.title, done=progress.done, total=progress.total)
        for app in registry().manifests
        for module in app.kernels
        if (progress := progress_of(module)) is not None
    ]


def context(request: HttpRequest) -> dict[str, Any]:
    """Return ``kernel_builds`` for ``parts/kernel_builds.html``."""
    del request
    return {"kernel_builds": running_builds}


@require_safe
@never_cache
@role_required(Role.VIEWER, by_site=True)
def builds(request: HttpRequest) -> HttpResponse:
    """Return the running builds; the banner polls this until there are none."""
    return JsonResponse({"builds": running_builds()})
