"""The manual's pages and pictures."""

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_safe

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.web.manual.pages import INDEX, manual_files, manual_page

FILE_TYPES = {
    ".png": "image/png",
    ".svg": "image/svg+xml",
    ".webp": "image/webp",
    ".json": "application/json",
}
# Pages of earlier releases, and where their content is now. Targets have no fragment, so that a browser
# keeps that of the old address.
MOVED = {
    "chains/managed.md": "chains/deployment.md",
    "chains/python-nf-reference.md": "reference/python-nf.md",
    "chains/replies.md": "chains/functions.md",
    "chains/rollout.md": "chains/deployment.md",
    "chains/servers.md": "chains/deployment.md",
    "cluster/repairs.md": "cluster/diagnosis.md",
    "cluster/replicated-map.md": "cluster/store.md",
    "deprecations.md": "reference/deprecations.md",
    "wan/disjoint-paths.md": "wan/options.md",
    "wan/repairs.md": "wan/troubleshoot.md",
}


@require_safe
@role_required(Role.VIEWER, by_site=True)
def manual(request: HttpRequest, path: str = INDEX) -> HttpResponse:
    """Show a page of the manual, or return one of its pictures or schemas."""
    if path in MOVED:
        return redirect("manual-page", MOVED[path], permanent=True)
    file = manual_files().get(path)
    if file is None or file.suffix not in {".md", *FILE_TYPES}:
        raise Http404(f"The manual has no page {path}.")
    if file.suffix != ".md":
        return HttpResponse(file.read_bytes(), content_type=FILE_TYPES[file.suffix])
    return render(request, "manual/page.html", {"page": manual_page(path), "is_index": path == INDEX})
