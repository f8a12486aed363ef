"""The manual's pages and pictures."""

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import render
from django.views.decorators.http import require_safe

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.web.manual.pages import INDEX, manual_files, manual_page

FILE_TYPES = {
    ".png": "image/png",
    ".svg": "image/svg+xml",
    ".webp": "image/webp",
    ".json": "application/json",
}


@require_safe
@role_required(Role.VIEWER, by_site=True)
def manual(request: HttpRequest, path: str = INDEX) -> HttpResponse:
    """Show a page of the manual, or return one of its pictures or schemas."""
    file = manual_files().get(path)
    if file is None or file.suffix not in {".md", *FILE_TYPES}:
        raise Http404(f"The manual has no page {path}.")
    if file.suffix != ".md":
        return HttpResponse(file.read_bytes(), content_type=FILE_TYPES[file.suffix])
    return render(request, "manual/page.html", {"page": manual_page(path), "is_index": path == INDEX})
